package haproxy

import (
	"io"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// HAProxy accepts the configuration and files without a warning, for each combination of settings.
func TestHAProxyAcceptsEveryGeneratedConfiguration(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, nil)
	f := b.follow()
	f.tell(exists)
	f.stop()
	plain := b.settings
	for name, change := range map[string]func(*Settings){
		"plain":    func(*Settings) {},
		"no file":  func(s *Settings) { s.StateFile = "" },
		"by key":   func(s *Settings) { s.Key = "path,field(3,/)" },
		"repeated": func(s *Settings) { s.RetryBroken, s.Key = true, "req.hdr(X-Key)" },
		"waiting":  func(s *Settings) { s.Wait, s.Key = true, "src" },
		"query":    func(s *Settings) { s.Key = "pathq" },
		"hashed":   func(s *Settings) { s.Key = "base32" },
		"several": func(s *Settings) {
			s.Backends = append(s.Backends[:1:1], Backend{Pool: "q.1-x", Name: "q.1-x", Prefix: "q"})
			s.Key = "req.hdr(X-Key)"
		},
	} {
		b.settings = plain
		change(&b.settings)
		b.configure()
		said, err := exec.Command(b.process.Path, "-c", "-f", filepath.Join(b.dir, "cfg")).CombinedOutput()
		require.NoError(t, err, "%s: %s", name, said)
		require.NotContains(t, string(said), "WARNING", name)
	}
}

func TestInvalidSettingsAreRejected(t *testing.T) {
	for says, change := range map[string]func(*Settings){
		"not HOST:PORT":          func(s *Settings) { s.Bind = "nowhere" },
		"host of the address":    func(s *Settings) { s.Bind = "127.0.0.1 #:80" },
		"between 1 and 65535":    func(s *Settings) { s.Bind, s.Backends = "127.0.0.1:65535", []Backend{{Name: "a"}, {Name: "b"}} },
		"backend of its own":     func(s *Settings) { s.Backends = []Backend{{"a", "shop", "a"}, {"b", "shop", "b"}} },
		"such as /healthz":       func(s *Settings) { s.Health = "" },
		"without spaces":         func(s *Settings) { s.Socket = "/my files/a.sock" },
		"requires a routing key": func(s *Settings) { s.Key, s.Wait = "", true },
		"map directory":          func(s *Settings) { s.MapDir = "" },
		"begin a comment":        func(s *Settings) { s.Key += "#x" },
		"control character":      func(s *Settings) { s.Key += "\r" },
	} {
		s := Settings{Socket: "/a.sock", MapDir: "/maps", Bind: "127.0.0.1:80", Health: "/healthz", Key: "path", HealthTimeout: time.Second}
		t.Run(says, func(t *testing.T) {
			require.NoError(t, s.Write(io.Discard))
			change(&s)
			require.ErrorContains(t, s.Write(io.Discard), says)
		})
	}
}
