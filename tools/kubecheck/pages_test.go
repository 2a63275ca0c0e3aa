//go:build unix

package kubecheck

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/codeblock"
)

// A scene does what a page's prose says around one block, which it runs with paste. The arguments of paste are
// pairs of an example value and its replacement.
type scene func(s *site, paste func(replacements ...string) string)

// scenes are keyed by their page's step, and by a text that occurs in only one block. Other blocks run as they are.
var scenes = map[string]map[string]scene{
	"guide": {
		"cat > values.yaml": func(s *site, paste func(...string) string) {
			paste()
			s.adaptValues(cmp.Or(*previousImage, *image))
		},
		"kubectl trivet certs &&": func(s *site, paste func(...string) string) {
			require.Contains(s.t, paste(), "The cluster has a healthy quorum")
			s.requireInteractiveDeletion()
			s.trivet("token", "writer", "--", "--write", keyPrefix)
			s.startLoad()
		},
		"token trivet-backup": func(s *site, paste func(...string) string) {
			s.addBackupToValues()
			paste()
			s.awaitEncryptedBackup()
		},
		"--timeout 15m": func(s *site, paste func(...string) string) {
			s.edit("values.yaml", `image: .*`, "image: "+*image)
			paste()
			s.awaitHealthy(3)
		},
		"trivet scale 5": func(s *site, paste func(...string) string) {
			paste()
			s.addValues("members: 5")
		},
		"trivet replace": func(s *site, paste func(...string) string) {
			s.loseVolume(1)
			s.awaitStatus("(4 of 5 voters ready)")
			paste()
			s.awaitHealthy(5)
		},
		"trivet restore --to 2": func(s *site, paste func(...string) string) {
			s.stopLoad()
			to := time.Now().Add(time.Second).Truncate(time.Second)
			s.await("that time", func() bool { return time.Now().After(to) })
			s.awaitEncryptedBackup()
			s.trivet("exec", "--", "delete", s.acknowledged[0])
			s.awaitEncryptedBackup()
			paste("2026-12-24T15:04:05Z", to.UTC().Format(time.RFC3339)+" --age-identity "+identityFile)
			s.requireAcknowledged()
			require.Empty(s.t, s.field("secret/"+s.name+"-restore", ".metadata.name"), "the admin token is left behind")
		},
		"--authority old-certs/ca": func(s *site, paste func(...string) string) {
			s.awaitEncryptedBackup()
			s.loseCluster(5)
			paste("--tokens", "--tokens --age-identity "+identityFile)
			s.startLoad()
			s.awaitEncryptedBackup()
		},
	},
	"reference": {
		"kubectl apply": func(s *site, paste func(...string) string) {
			s.release, s.name = "trivet", "trivet"
			s.adaptManifests("deploy/kubernetes", *image)
			paste()
			s.awaitHealthy(3)
			s.trivet("token", "writer", "--", "--write", keyPrefix)
			s.startLoad()
		},
		"kubectl label namespace": func(s *site, paste func(...string) string) {
			other := s.namespace + "-client"
			s.kubectl("create", "namespace", other)
			s.t.Cleanup(func() { s.kubectl("delete", "namespace", other, "--wait=false") })
			paste("shop", other)
			s.edit("deploy/kubernetes/client.yaml", `image: trivet:.*`, "image: "+*image)
			s.kubectl("create", "-f=deploy/kubernetes/client.yaml", "--namespace", other)
			s.kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", "pod/web", "--timeout=5m", "--namespace", other)
		},
	},
}

// shellBlocks returns those of a step's page.
func shellBlocks(t *testing.T, step string) []codeblock.Block {
	blocks, err := codeblock.Read("../../" + Pages[step])
	require.NoError(t, err)
	return slices.DeleteFunc(blocks, func(b codeblock.Block) bool { return !b.IsShell() })
}

// blockWith returns the only shell block of a step's page that contains text.
func blockWith(t *testing.T, step, text string) codeblock.Block {
	found := slices.DeleteFunc(shellBlocks(t, step), func(b codeblock.Block) bool { return !strings.Contains(b.Text, text) })
	require.Len(t, found, 1, "exactly one block of %s must contain %q: update the scene", Pages[step], text)
	return found[0]
}

func TestEverySceneHasOneBlock(t *testing.T) {
	for step := range scenes {
		for text := range scenes[step] {
			blockWith(t, step, text)
		}
	}
}

// followPage runs every shell block of a step's page in order, in one directory.
func followPage(s *site, step string) {
	for _, b := range shellBlocks(s.t, step) {
		s.t.Logf("%s:%d", Pages[step], b.Line)
		around := scene(func(_ *site, paste func(...string) string) { paste() })
		for text, scene := range scenes[step] {
			if strings.Contains(b.Text, text) {
				around = scene
			}
		}
		pasted := false
		around(s, func(replacements ...string) string {
			pasted = true
			return s.paste(b, replacements...)
		})
		require.True(s.t, pasted, "the scene did not run its block")
	}
}

var (
	exampleRelease = regexp.MustCompile(`(helm \w+) trivet\b`)
	exampleName    = regexp.MustCompile(`(statefulset/)trivet\b|\btrivet(-backup|-\d)\b`)
)

// paste runs a block with the names of the site's release, as the guide tells the reader to.
func (s *site) paste(b codeblock.Block, replacements ...string) string {
	s.t.Helper()
	text := b.Text
	if s.release != "trivet" {
		text = exampleRelease.ReplaceAllString(text, "$1 "+s.release)
		text = exampleName.ReplaceAllString(text, "${1}"+s.name+"$2")
		text = strings.ReplaceAll(text, "kubectl trivet ", "kubectl trivet --release "+s.release+" ")
	}
	for pair := range slices.Chunk(replacements, 2) {
		require.Contains(s.t, text, pair[0])
		text = strings.ReplaceAll(text, pair[0], pair[1])
	}
	return s.shell(text)
}

// adaptValues makes the guide's values fit a small test cluster.
func (s *site) adaptValues(image string) {
	s.edit("values.yaml", `image: .*`, "image: "+image)
	s.edit("values.yaml", `memory: .*`, "memory: 512Mi")
	s.addValues("cpu: 50m\noneMemberPerNode: false")
}

func (s *site) addValues(lines string) { s.edit("values.yaml", `\z`, lines+"\n") }

const identityFile = "key.txt"

// addBackupToValues configures an encrypted backup on a volume.
func (s *site) addBackupToValues() {
	//lint:ignore SA1019 users have such keys
	identity, err := age.GenerateX25519Identity()
	require.NoError(s.t, err)
	require.NoError(s.t, os.WriteFile(filepath.Join(s.dir, identityFile), []byte(identity.String()+"\n"), 0o600))
	s.addValues(fmt.Sprintf(`nodeSelector: {kubernetes.io/hostname: %s}
backup: {to: /backup/trivet, volumeClaim: backup, env: {TRIVET_EVERY: 1s, TRIVET_AGE_RECIPIENT: %s}}`, s.createBackupClaim(), identity.Recipient()))
}
