package loadcmd

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/kvfile"
)

func TestALoadCanBeRepeatedButReplacesNothingWithoutMerge(t *testing.T) {
	s, end := newSyncSite(t), time.Now().Add(time.Hour)
	var file string
	for i := range 4 {
		file += fmt.Sprintf(`{"key":"%d","value":"v","at":%q}`+"\n", i, end.Format(time.RFC3339Nano))
	}
	for _, flags := range []string{"--omit at", "--omit at --ttl 1h", "--key {key}", "--key {key} --ttl 1h", "--key {key} --ttl-column at", "--key {key} --expiry-column at"} {
		_, err := s.DeleteRange(t.Context(), client.All())
		require.NoError(t, err)
		s.load(0, file[:strings.LastIndex(file, "{")], flags)
		require.Contains(t, s.load(0, file, flags), "loaded 4 keys")

		s.put("0", "newer")
		s.put("1", string(s.items()["1"].Value), client.WithExpiresAt(end.Add(time.Hour)))
		_, err = s.Delete(t.Context(), "2")
		require.NoError(t, err)
		before := s.items()
		require.Regexp(t, "(?s)loaded 2 keys\nleft out 2 .*--merge", s.load(cli.ExitNo, file, flags+" --skip-bad-rows"))
		s.load(0, file, flags+" --if-absent")
		require.Equal(t, before["0"], s.items()["0"], flags)
		require.Equal(t, before["1"], s.items()["1"], flags)
		s.load(0, file, flags+" --merge")
		s.load(0, file, flags+" --compare")
	}
}

func TestDoubtfulLinesStopAPipeBeforeItsFirstWrite(t *testing.T) {
	s := newSyncSite(t)
	const first = `{"key":"a","value":"1"}` + "\n"
	for line, flag := range map[string]string{
		`{"key":"a","value":"2"}`:           "--merge",
		`{"key":"b","value":"2","ttl":0}`:   "--leased",
		`{"key":"b","value":"2","lease":7}`: "--leased",
	} {
		status, _, stderr := loadRows(t, s.cluster, first+line)
		require.Equal(t, cli.ExitUsage, status)
		require.Contains(t, stderr, flag)
		require.Empty(t, s.items())
		s.load(0, first+line, "--skip-bad-rows")
		require.Len(t, s.items(), 1)
		s.load(0, first+line, flag)
		_, err := s.DeleteRange(t.Context(), client.All())
		require.NoError(t, err)
	}
	s.load(0, first+first, "")
}

func TestALoadWithoutMergeNeitherChangesATTLNorDetachesALease(t *testing.T) {
	s := newSyncSite(t)
	lease, err := s.LeaseGrant(t.Context(), time.Hour)
	require.NoError(t, err)
	s.put("leased", "v", client.WithLease(lease.ID))
	s.put("own", "v", client.WithTTL(time.Hour))
	before := s.items()
	for ttl, status := range map[string]int{"1m": cli.ExitNo, "1h": 0, "2h": cli.ExitNo} {
		s.load(status, "leased,v\nown,v\n", "--columns key,value --ttl "+ttl)
		require.Equal(t, before, s.items(), ttl)
	}
}

func TestAnInputWithoutRowsIsRefusedOnlyIfRowsAreExpected(t *testing.T) {
	s := newSyncSite(t)
	for _, mode := range []string{"", "--dry-run", "--compare"} {
		for _, text := range []string{"", "\n", "\ufeff"} {
			require.Contains(t, s.load(0, text, "--key u/{id} "+mode), "the input is empty")
			s.load(cli.ExitUsage, text, "--key u/{id} --expect-rows 1 "+mode)
		}
		s.load(0, "id,n\n", "--key u/{id} "+mode)
		require.Contains(t, s.load(cli.ExitUsage, "id,n\n1,2\n", "--key u/{id} --prefix u/* "+mode), "no wildcards")
	}
}

func TestOnlyKeysWithTheValueAndTTLOfTheirRowsAreRenewedTogether(t *testing.T) {
	s := newSyncSite(t)
	s.put("a", "v", client.WithTTL(time.Hour))
	s.put("b", "v", client.WithTTL(2*time.Hour))
	s.put("c", "newer", client.WithTTL(time.Hour))
	s.put("d", "v", client.WithExpiresAt(time.Now().Add(time.Hour)))
	s.put("e", "v")
	s.put("g\xff", "v", client.WithTTL(time.Hour))
	var group []kvfile.Pair
	gets := s.Txn()
	for _, key := range []string{"g\xff", "a", "b", "c", "d", "e", "f"} {
		group = append(group, kvfile.Pair{Key: []byte(key), Value: []byte("v"), TTL: time.Hour})
		gets.Then(client.OpGet(key))
	}
	res, err := gets.Commit(t.Context())
	require.NoError(t, err)
	l := writer{fileLoad: &fileLoad{c: s.Client, source: connect.Stream{Client: s.Client}}}
	require.Equal(t, []bool{true, true, false, false, false, false, false}, l.renewTogether(t.Context(), group, res.Results))

	s.put("a", "newer", client.WithLease(res.Results[1].Get.Item.Lease))
	require.NotContains(t, l.renewTogether(t.Context(), group, res.Results), true, "a key has changed since it was read")
}
