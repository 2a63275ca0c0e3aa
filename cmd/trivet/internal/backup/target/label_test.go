package target

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTargetLabelsAreDistinctAndContainNoCredentials(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	t.Setenv("AWS_ENDPOINT_URL", "")
	t.Setenv("AWS_ENDPOINT_URL_S3", "")
	seen := map[string]bool{}
	for _, c := range []struct{ name, endpoint, want string }{
		{"/mnt/backups/", "", `^/mnt/backups$`},
		{"relative", "", `^/.*/relative$`},
		{"s3://b/p/", "", `^s3://b/p$`},
		{"s3://b/p", "http://key:secret@127.0.0.1:9000?secret", `^s3://b/p\?endpoint=127.0.0.1:9000$`},
		{"s3://key:secret@b/p", "", `^s3://redacted-\w+$`},
		{"s3://key:secret/secret@b/p", "", `^s3://redacted-\w+$`},
		{"s3://key:secret/b", "", `^s3://redacted-\w+$`},
		{"s3://b/p?key=secret", "", `^s3://redacted-\w+$`},
		{"key:secret@host:/backups", "", `^redacted-\w+$`},
	} {
		opened, err := Open(c.name, Options{Endpoint: c.endpoint}) // sends nothing
		require.NoError(t, err)
		label := Label(opened)
		require.Regexp(t, c.want, label)
		require.NotContains(t, label, "secret")
		require.False(t, seen[label], label)
		seen[label] = true
	}
}
