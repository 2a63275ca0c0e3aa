package backup

import (
	"os"
	"path/filepath"
	"testing"

	"filippo.io/age"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

// newAgeKey returns a key of the kind that age-keygen creates by default.
func newAgeKey(t require.TestingT) *age.X25519Identity {
	//lint:ignore SA1019 users have such keys
	key, err := age.GenerateX25519Identity()
	require.NoError(t, err)
	return key
}

func TestAgeIdentityFilesMayHaveABOMOrBeUTF16(t *testing.T) {
	identity := newAgeKey(t)
	text := "# public key: " + identity.Recipient().String() + "\r\n" + identity.String() + "\r\n"
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	require.NoError(t, err)
	for name, saved := range map[string]string{"CRLF": text, "byte order mark": "\ufeff" + text, "UTF-16": wide} {
		path := filepath.Join(t.TempDir(), "key.txt")
		require.NoError(t, os.WriteFile(path, []byte(saved), 0o600))
		got, err := ReadIdentities(path)
		require.NoError(t, err, name)
		require.Equal(t, []age.Identity{identity}, got, name)
	}
}
