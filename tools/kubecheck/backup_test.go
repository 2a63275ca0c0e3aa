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

// createBackupClaim returns a node for all pods, so that the backup and a restore can share any kind of volume.
func (s *site) createBackupClaim() (node string) {
	require.NoError(s.t, s.pipe(backupClaim, "create", "-f=-"))
	return s.field("nodes", ".items[-1].metadata.labels."+hostnameLabel)
}

const hostnameLabel = `kubernetes\.io/hostname`

func (s *site) installWithBackup() {
	s.install(3, "backup.to=/backup/trivet", "backup.volumeClaim=backup", "backup.env.TRIVET_EVERY=1s", "nodeSelector."+hostnameLabel+"="+s.createBackupClaim())
	s.trivet("token", s.name+"-backup", "--", "--admin")
	s.awaitBackup()
}

// awaitBackup waits until the backup has all writes so far, and returns a revision that includes them.
func (s *site) awaitBackup() string {
	revision, restore := s.markBackup()
	s.await("the backup", func() bool { return s.pipe("", restore...) == nil })
	return revision
}

// awaitEncryptedBackup is like awaitBackup, and requires that only the age identity can read those writes.
func (s *site) awaitEncryptedBackup() {
	identity, err := os.ReadFile(filepath.Join(s.dir, identityFile))
	require.NoError(s.t, err)
	_, restore := s.markBackup()
	s.await("the backup", func() bool { return s.pipe(string(identity), append(restore, "--age-identity=/dev/stdin")...) == nil })
	require.ErrorContains(s.t, s.pipe("", restore...), "encrypted")
}

// markBackup writes a key, and returns its revision and kubectl's arguments for reading it from the backup.
func (s *site) markBackup() (revision string, restore []string) {
	marker := "marker/" + rand.Text()
	written := regexp.MustCompile(`"revision":(\d+)`).FindStringSubmatch(s.trivet("exec", "--", "put", marker, "1", "--json"))
	require.NotNil(s.t, written)
	cluster := regexp.MustCompile(`"cluster":"(\w+)"`).FindStringSubmatch(s.trivet("status", "--json"))
	require.NotNil(s.t, cluster)
	return written[1], []string{"exec", "--stdin", "deployment/" + s.name + "-backup", "--",
		"trivet", "restore", "--from=/backup/trivet", "--cluster", cluster[1], "--prefix", marker, "--output=-"}
}

// loseCluster loses everything but the backup, the saved CA and the clients' Secrets.
func (s *site) loseCluster(members int) {
	s.uninstall()
	s.kubectl("delete", "secret/"+s.name+"-certs")
	for ordinal := range members {
		s.kubectl("delete", "pvc/data-"+s.id(ordinal))
	}
	require.NoError(s.t, os.Rename(filepath.Join(s.dir, "certs"), filepath.Join(s.dir, "old-certs")))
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

	s.awaitBackup()
	s.loseCluster(3)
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
	s.shell("cp -r certs old-certs")
	s.refuses("no rotation is prepared", "trivet", "rotate-ca", "--clients-ready", "--yes")
	s.interrupt("rotate-ca")
	s.stopLoad()
	s.startLoad()
	s.interrupt("rotate-ca", "--clients-ready")
	s.refuses("lacks the cluster's current CA", "trivet", "token", "writer", "--dir=old-certs", "--yes", "--", "--write", keyPrefix)
	require.NotContains(s.t, trusted(), old)
	s.stopLoad()
	s.startLoad()
	s.loseVolume(0)
	s.trivet("replace", s.id(0), "--yes")
	s.awaitHealthy(3)
	s.awaitBackup()
}
