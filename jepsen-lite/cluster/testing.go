package cluster

import "testing"

// ForTest is New for a test. Dir defaults to a temporary directory. When the test ends, the cluster is
// closed, and its logs are printed if the test has failed.
func ForTest(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	if cfg.Dir == "" {
		cfg.Dir = t.TempDir()
	}
	c, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.LogOnFailure(t)
	return c
}

// LogOnFailure prints the end of each member's log when the test ends, if it has failed.
func (c *Cluster) LogOnFailure(t testing.TB) {
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.LogTails())
		}
	})
}

// LogTails returns the end of each member's log, for a failure report.
func (c *Cluster) LogTails() (text string) {
	for _, path := range c.Logs() {
		text += "\n==> " + path + " <==\n" + excerpt(readLog(path, 0), 16<<10) + "\n"
	}
	return text
}
