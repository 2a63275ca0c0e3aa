package raftstore

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"testing"
	"testing/synctest"

	"trivet/raftnode/internal/logentry"
	"trivet/raftnode/internal/memdisk"

	"github.com/stretchr/testify/require"
)

func TestStableStorePersistsTermAndVoteAcrossRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memdisk.New()
		s, err := NewStable(d, "stable", func(error) {})
		require.NoError(t, err)
		_, err = s.Get([]byte("LastVoteCand"))
		require.EqualError(t, err, "not found", "the text that raft compares with")
		_, err = s.GetUint64([]byte("LastVoteTerm"))
		require.EqualError(t, err, "not found")
		require.NoError(t, s.SetUint64(KeyTerm, 7))
		s, err = NewStable(d, "stable", func(error) {})
		require.NoError(t, err)
		require.EqualValues(t, 7, s.CurrentTerm(), "a term without a vote must survive a restart")

		require.NoError(t, s.SetUint64([]byte("LastVoteTerm"), 7)) // as raft does
		_, err = NewStable(d, "stable", func(error) {})
		require.NoError(t, err)
		_, err = s.GetUint64([]byte("LastVoteTerm"))
		require.EqualError(t, err, "not found", "a crash here is a crash before the vote")
		require.NoError(t, s.Set([]byte("LastVoteCand"), []byte("n2")))

		s, err = NewStable(d, "stable", func(error) {})
		require.NoError(t, err)
		require.EqualValues(t, 7, s.Term)
		vote, err := s.Get([]byte("LastVoteCand"))
		require.NoError(t, err)
		require.Equal(t, "n2", string(vote))
		term, err := s.GetUint64([]byte("LastVoteTerm"))
		require.NoError(t, err)
		require.EqualValues(t, 7, term)
		require.Error(t, s.Set([]byte("LastVoteCand"), []byte("n3")), "in no term")
	})
}

// A vote stored by an earlier version is valid until the next one.
func TestStableReadsTheVoteOfAnEarlierVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := NewStable(memdisk.New(), "stable", func(error) {})
		require.NoError(t, err)
		// Those versions wrote the term and the candidate separately.
		b := binary.BigEndian.AppendUint64(nil, 7)
		require.NoError(t, s.inner.Set(keyVoteTerm, append(binary.BigEndian.AppendUint32(nil, crc32.Checksum(b, logentry.Castagnoli)), b...)))
		b = []byte("n2")
		require.NoError(t, s.inner.Set(keyVoteCand, append(binary.BigEndian.AppendUint32(nil, crc32.Checksum(b, logentry.Castagnoli)), b...)))
		vote := func() (uint64, string) {
			term, err := s.GetUint64(keyVoteTerm)
			require.NoError(t, err)
			cand, err := s.Get(keyVoteCand)
			require.NoError(t, err)
			return term, string(cand)
		}
		term, cand := vote()
		require.EqualValues(t, 7, term)
		require.Equal(t, "n2", cand)
		require.NoError(t, s.SetUint64(keyVoteTerm, 9))
		require.NoError(t, s.Set(keyVoteCand, []byte("n3")))
		term, cand = vote()
		require.EqualValues(t, 9, term)
		require.Equal(t, "n3", cand)
	})
}

func TestStableStoreRefusesAClaimByAnotherMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := NewStable(memdisk.New(), "stable.db", func(error) {})
		require.NoError(t, err)
		require.ErrorContains(t, s.Claim("n1", false), "records no member ID")
		require.NoError(t, s.Claim("n1", true))
		require.NoError(t, s.Claim("n1", true), "a folder that is made again")
		require.NoError(t, s.Claim("n1", false))
		require.ErrorContains(t, s.Claim("n2", false), "stable.db belongs to member n1, not to n2")
	})
}

func TestStableDetectsAFlippedBit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memdisk.New()
		s, err := NewStable(d, "stable.db", func(error) {})
		require.NoError(t, err)
		require.NoError(t, s.SetUint64(KeyTerm, 7))
		d.Kv["CurrentTerm"][11] ^= 4
		_, err = NewStable(d, "stable.db", func(error) {})
		require.ErrorContains(t, err, "stable.db: the value of CurrentTerm does not match its checksum")
	})
}

func TestStableWriteFailureStopsTheMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memdisk.New()
		var failed error
		s, err := NewStable(d, "stable.db", func(err error) { failed = err })
		require.NoError(t, err)
		s.Start()
		d.Failing = errors.New("no space left on device")
		ended, returned := make(chan struct{}), false
		go func() { // in place of raft's goroutine
			defer close(ended)
			s.SetUint64([]byte("LastVoteTerm"), 7)
			s.Set([]byte("LastVoteCand"), []byte("n2"))
			returned = true
		}()
		<-ended
		require.False(t, returned, "raft must not go on without its vote on disk")
		require.ErrorContains(t, failed, "stable.db: writing LastVoteTerm: no space left on device")
	})
}

// The gate excludes fast-path heartbeats while raft's main goroutine changes the term.
func TestHeartbeatFastPathAndTermChangesExcludeEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := NewStable(memdisk.New(), "stable", func(error) {})
		require.NoError(t, err)
		require.NoError(t, s.SetUint64(KeyTerm, 3))
		require.False(t, s.FastPath(2, func() { t.Error("an old term") }))
		require.False(t, s.FastPath(4, func() { t.Error("a new term") }))

		changed := make(chan struct{})
		require.True(t, s.FastPath(3, func() {
			go func() { // the main goroutine starts an election
				s.SetUint64(KeyTerm, 4)
				close(changed)
			}()
			// The heartbeat makes a candidate a follower of the same term, which neither changes the term nor
			// waits.
			require.NoError(t, s.SetUint64(KeyTerm, 3))
			select {
			case <-changed:
				t.Error("the term changed under a heartbeat")
			default:
			}
		}))
		<-changed
		require.False(t, s.FastPath(3, func() { t.Error("the term before") }))
		require.True(t, s.FastPath(4, func() {}))
		require.Error(t, s.SetUint64(KeyTerm, 3), "terms never go back")
	})
}
