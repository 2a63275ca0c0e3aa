//go:build unix

package kubecheck

import (
	"crypto/rand"
	"encoding/base64"
	"os"
	"path/filepath"
	"regexp"

	"github.com/stretchr/testify/require"
)

const backupClaim = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: backup}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
`

// installWithBackup puts all pods on one node, so that the backup and a restore can share any kind of volume.
func (s *site) installWithBackup() {
	require.NoError(s.t, s.pipe(backupClaim, "create", "-f=-"))
	const hostname = `kubernetes\.io/hostname`
	node := s.field("nodes", ".items[-1].metadata.labels."+hostname)
	s.install(3, "backup.to=/backup/trivet", "backup.volumeClaim=backup", "backup.env.TRIVET_EVERY=1s", "nodeSelector."+hostname+"="+node)
	s.trivet("token", s.name+"-backup", "--", "--admin")
	s.awaitBackup()
}

// awaitBackup waits until the backup has all writes so far, and returns a revision that includes them.
func (s *site) awaitBackup() string {
	marker := "marker/" + rand.Text()
	revision := regexp.MustCompile(`"revision":(\d+)`).FindStringSubmatch(s.trivet("exec", "--", "put", marker, "1", "--json"))
	require.NotNil(s.t, revision)
	cluster := regexp.MustCompile(`"cluster":"(\w+)"`).FindStringSubmatch(s.trivet("status", "--json"))
	require.NotNil(s.t, cluster)
	s.await("the backup", func() bool {
		_, err := s.try("kubectl", "exec", "deployment/"+s.name+"-backup", "--",
			"trivet", "restore", "--from=/backup/trivet", "--cluster", cluster[1], "--prefix", marker, "--output=-")
		return err == nil
	})
	return revision[1]
}

func restoreBackup(s *site) {
	s.installWithBackup()
	s.stopLoad()
	revision := s.awaitBackup()
	s.startLoad()
	require.Regexp(s.t, `[0-9a-f]+-[0-9a-f]{8}`, s.trivet("backups"))
	s.refuses("not confirmed", "trivet", "restore")
	s.refuses("the restore failed", "trivet", "restore", "--cluster=wrong", "--yes")
	s.trivet("exec", "--", "delete", s.acknowledged[0])
	s.interrupt("restore", "--to", revision, "--prefix", keyPrefix)
	s.stopLoad()
	s.requireAcknowledged()

	revision = s.awaitBackup()
	s.startLoad()
	s.trivet("exec", "--", "delete", s.acknowledged[0])
	s.interrupt("restore", "--to", revision)
	s.rewindLoad()
	s.stopLoad()
	s.requireAcknowledged()

	// Lose everything but the backup, the saved CA and the clients' Secrets.
	s.awaitBackup()
	s.uninstall()
	s.kubectl("delete", "secret/"+s.name+"-certs", "pvc/data-"+s.id(0), "pvc/data-"+s.id(1), "pvc/data-"+s.id(2))
	require.NoError(s.t, os.Rename(filepath.Join(s.dir, "certs"), filepath.Join(s.dir, "old-certs")))
	s.run("helm", s.helmUpgrade()...)
	s.trivet("certs", "--authority=old-certs/ca")
	s.awaitHealthy(3)
	s.interrupt("restore", "--tokens")
	s.startLoad()
	s.awaitBackup()
}

// rotateCA requires that the client, the backup and a new volume all work with the new CA.
func rotateCA(s *site) {
	s.installWithBackup()
	trusted := func() string {
		text, err := base64.StdEncoding.DecodeString(s.field("secret/writer", `.data.ca\.crt`))
		require.NoError(s.t, err)
		return string(text)
	}
	old := trusted()
	s.refuses("no rotation is prepared", "trivet", "rotate-ca", "--clients-ready", "--yes")
	s.interrupt("rotate-ca")
	s.stopLoad()
	s.startLoad()
	s.interrupt("rotate-ca", "--clients-ready")
	require.NotContains(s.t, trusted(), old)
	s.stopLoad()
	s.startLoad()
	s.loseVolume(0)
	s.trivet("replace", s.id(0), "--yes")
	s.awaitHealthy(3)
	s.awaitBackup()
}
