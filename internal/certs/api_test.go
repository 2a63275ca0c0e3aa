package certs

import (
	"os"
	"testing"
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
			require.NoError(t, os.Mkdir(path, folderMode))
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
