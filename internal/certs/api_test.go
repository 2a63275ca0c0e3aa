package certs

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestMemberStartsAfterAnInterruptedRenewal(t *testing.T) {
	for _, unwritten := range []string{apiKeyFile, apiCertFile} {
		t.Run(unwritten, func(t *testing.T) {
			f := open(t, newCluster(t), "n1")
			// A directory in the file's place ends the renewal where a crash or a full disk would.
			path := f.path(unwritten)
			require.NoError(t, os.Rename(path, path+".kept"))
			require.NoError(t, os.Mkdir(path, dirMode))
			_, err := f.Renew([]string{"10.0.0.1"}, time.Now())
			require.Error(t, err)
			require.NoError(t, os.Remove(path))
			require.NoError(t, os.Rename(path+".kept", path))

			f.CA.Key = nil // a replica cannot issue another certificate
			_, err = f.API(nil)
			require.NoError(t, err)
		})
	}
}

// With or without the CA key, a member that cannot write its directory starts, always serves a valid certificate, and
// saves one as soon as it can.
func TestRenewalNeedsNoWritableDirectory(t *testing.T) {
	for name, hasKey := range map[string]bool{"voter": true, "replica": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := newCluster(t)
				signer, f := open(t, dir, "n1"), open(t, dir, "n2")
				if !hasKey {
					f.CA.Key = nil
				}
				require.NoError(t, os.Mkdir(f.path(nextAPICertFile), dirMode)) // permissions would not stop root
				time.Sleep(time.Until(now.Add(APILifetime - time.Hour)))
				server, err := f.API(nil)
				require.NoError(t, err)
				var log strings.Builder
				go f.Keep(t.Context(), server, nil, func(_ context.Context, request []byte) ([]byte, error) {
					return signer.SignRequest("n2", request, time.Now())
				}, slog.New(slog.NewTextHandler(&log, nil)))
				go server.Follow(t.Context(), slog.New(slog.DiscardHandler))
				pass := func(d time.Duration) { time.Sleep(d); synctest.Wait() }

				pass(2 * time.Hour)
				served := server.Certificate()
				require.NoError(t, CheckDates(served.Leaf, time.Now().Add(RenewAfter)))
				require.Equal(t, []string{"fd00::2"}, Names(served.Leaf))
				require.Equal(t, f.CA.Cert.Raw, served.Certificate[1], "joining members need the CA in the chain")
				require.Equal(t, 3, strings.Count(log.String(), "serving it from memory"))

				require.NoError(t, os.Remove(f.path(nextAPICertFile)))
				pass(2 * time.Hour)
				require.Positive(t, f.untilRenewal(nil, time.Now()))
				require.Equal(t, 3, strings.Count(log.String(), "WARN"))
			})
		})
	}
}
