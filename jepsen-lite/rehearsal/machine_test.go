package rehearsal

import (
	"context"
	"fmt"
	"os"
	"syscall"

	"github.com/stretchr/testify/require"

	"trivet/jepsen-lite/cluster"
)

// A machine has its own loopback address. Like a service manager, it keeps the member's command line across restarts.
type machine struct {
	id, host string
	port     int
	dir      string
	role     string // expected in the configuration

	binary        string
	secured       bool
	env           []string
	snapshotBytes string
	first, join   string // --initial-cluster and --join; a pod has both
	options       []string

	process    *cluster.Process // nil while it is down
	stopClient func()
}

func (m *machine) data() string      { return m.dir + "/data" }
func (m *machine) certs() string     { return m.dir + "/certs" }
func (m *machine) token() string     { return m.dir + "/t" }
func (m *machine) api() string       { return fmt.Sprint(m.host, ":", m.port) }
func (m *machine) peer() string      { return fmt.Sprint(m.host, ":", m.port+1) }
func (m *machine) namedAPI() string  { return m.id + "=" + m.api() }
func (m *machine) namedPeer() string { return m.id + "=" + m.peer() }

func (m *machine) url() string {
	if m.secured {
		return "https://" + m.api()
	}
	return "http://" + m.api()
}

func (m *machine) commandLine() quote {
	security, token := "--insecure", ""
	if m.secured {
		security, token = "--certs "+m.certs(), "--join-token-file "+m.token()
	}
	if m.join == "" {
		return serveInitial.with("n1", m.id, exampleData, m.data(), "--certs $certs", security,
			"10.0.0.1:7071", m.api(), "10.0.0.1:7171", m.peer(), "$first", m.first)
	}
	q := serveJoining.with("n2", m.id, exampleData, m.data(), "--certs "+exampleCerts, security,
		"10.0.0.2:7071", m.api(), "10.0.0.2:7171", m.peer(), "https://10.0.0.1:7071", m.join, "--join-token-file t", token)
	if m.first != "" {
		return q.plus("--initial-cluster", m.first)
	}
	return q
}

func (s *site) newID() string {
	s.lastID++
	return fmt.Sprint("n", s.lastID)
}

// newHost avoids 127.0.0.1, which every certificate covers.
func (s *site) newHost() string {
	s.lastHost++
	return fmt.Sprintf("127.0.%d.%d", 1+s.lastHost/250, 1+s.lastHost%250)
}

func (s *site) newMachine() *machine { return s.install(s.newID(), s.newHost()) }

// install returns an empty machine that is not a member yet.
func (s *site) install(id, host string) *machine {
	s.dirs++
	m := &machine{
		id: id, host: host, port: s.port, dir: fmt.Sprint("m", s.dirs), role: "voter",
		binary: s.binary, secured: s.secured, env: s.env, snapshotBytes: s.snapshotBytes,
		first: s.first, join: s.joinURLs, options: s.options,
	}
	require.NoError(s.t, os.Mkdir(s.path(m.dir), 0o700))
	if s.smallDisks {
		require.NoError(s.t, s.mountSmallDisk(s.path(m.dir)))
	}
	s.t.Cleanup(func() {
		if s.t.Failed() && m.process != nil {
			s.t.Logf("the log of %s in %s ends:\n%s", m.id, m.dir, m.process.LogTail())
		}
		s.kill(m)
	})
	return m
}

// reinstall returns an empty machine with the ID and address of old, and sometimes with its certificates.
func (s *site) reinstall(old *machine) *machine {
	m := s.install(old.id, old.host)
	if s.secured && s.oneIn(2) {
		s.copy(old.certs(), m.certs())
	}
	return m
}

// start starts members and their clients, and does not wait.
func (s *site) start(machines ...*machine) {
	for _, m := range machines {
		cmd := s.command(m.binary, m.commandLine().plus("--snapshot-bytes", m.snapshotBytes).plus(m.options...), m.env...)
		var err error
		m.process, err = cluster.StartProcess(cmd, s.path(m.dir+"/log"))
		require.NoError(s.t, err)
		m.stopClient = s.clients.writeThrough(m.url())
	}
}

// stop sends SIGTERM, and expects exit status 0.
func (s *site) stop(machines ...*machine) {
	for _, m := range machines {
		s.note("stop %s", m.id)
		ctx, cancel := context.WithTimeout(s.t.Context(), patience)
		err := m.process.Stop(ctx, syscall.SIGTERM)
		cancel()
		require.NoError(s.t, err, m.id)
		m.stopClient()
		m.process = nil
	}
}

func (s *site) kill(machines ...*machine) {
	for _, m := range machines {
		if m.process != nil {
			s.note("kill %s", m.id)
			m.process.Kill()
			m.stopClient()
			m.process = nil
		}
	}
}

func (s *site) stopOrKill(machines ...*machine) {
	pick(s.rnd, []func(...*machine){s.stop, s.kill})(machines...)
}

// lose destroys members and their data directories.
func (s *site) lose(machines ...*machine) {
	s.kill(machines...)
	for _, m := range machines {
		s.delete(m.data())
	}
}

// copyVolume copies a member's directory to "volume", either stopped or frozen as for a volume snapshot.
func (s *site) copyVolume(m *machine) {
	if s.oneIn(2) {
		require.NoError(s.t, m.process.Signal(syscall.SIGSTOP))
		s.copy(m.data(), "volume")
		require.NoError(s.t, m.process.Signal(syscall.SIGCONT))
		return
	}
	s.stop(m)
	s.copy(m.data(), "volume")
	s.start(m)
}

func (s *site) setSnapshotBytes(value string, machines ...*machine) {
	for _, m := range machines {
		if m.snapshotBytes != value {
			m.snapshotBytes = value
			s.restart(m)
		}
	}
}

// restart is one step of a rolling restart, which applies changes to the machine's settings.
func (s *site) restart(m *machine) {
	s.stop(m)
	s.start(m)
	s.awaitReady(m)
	q := ready.plus("--api", m.api())
	if m.secured {
		q = q.plus("--certs", m.certs())
	}
	out, err := s.command(m.binary, q).CombinedOutput()
	require.NoError(s.t, err, "%s", out)
}
