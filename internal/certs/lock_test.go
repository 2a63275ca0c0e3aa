//go:build unix

package certs

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/dirlock"
)

// Renewals and a start at the same time all succeed, keep each other's names, and leave a matching pair.
func TestConcurrentRenewalsLeaveAMatchingKeyPair(t *testing.T) {
	f := open(t, newCluster(t), "n1")
	for round := range 10 {
		names := []string{fmt.Sprintf("a%d.example", round), fmt.Sprintf("b%d.example", round), fmt.Sprintf("c%d.example", round)}
		errs := make(chan error, len(names))
		for _, name := range names[1:] {
			go func() {
				_, err := f.Renew([]string{name}, time.Now())
				errs <- err
			}()
		}
		_, err := f.API(names[:1])
		require.Equal(t, []error{nil, nil, nil}, []error{err, <-errs, <-errs})
		pair, err := ReadPair(f.path(apiCertFile), f.path(apiKeyFile))
		require.NoError(t, err)
		require.Subset(t, Names(pair.Leaf), names)
	}
}

// A command or a member that opened the directory before a rotation must not bring back the old CA.
func TestRenewalAfterACARotationUsesTheNewCA(t *testing.T) {
	f, from := open(t, newCluster(t), "n1"), open(t, newCluster(t), "n1")
	_, err := ChangeAuthority(f.Dir, from.CA, nil, time.Now())
	require.NoError(t, err)

	cert, err := f.Renew(nil, time.Now())
	require.NoError(t, err)
	require.NoError(t, cert.CheckSignatureFrom(from.CA.Cert))
	server, err := f.API([]string{"new.example"})
	require.NoError(t, err)
	require.NoError(t, server.Certificate().Leaf.CheckSignatureFrom(from.CA.Cert))
}

func TestStuckDirectoryLockDoesNotPreventCertificateLoadingOrRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := open(t, newCluster(t), "n1")
		unlock, err := dirlock.Lock(t.Context(), f.Dir)
		require.NoError(t, err)
		defer unlock()
		_, err = f.Renew([]string{"new.example"}, time.Now())
		require.NoError(t, err)
		server, err := f.API(nil)
		require.NoError(t, err)
		require.Contains(t, Names(server.Certificate().Leaf), "new.example")
	})
}
