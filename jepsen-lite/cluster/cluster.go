package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"trivet/internal/testing/testports"
	"trivet/jepsen-lite/api"
	"trivet/jepsen-lite/nemesis"
)

// Config is how a cluster is started.
type Config struct {
	// Binary is trivet's.
	Binary string
	// Dir gets data, one folder a member, and logs; it exists.
	Dir string
	// Nodes is how many members there are, 1 to 9.
	Nodes int
	// BasePort is the first of 30 fixed ports on loopback; 0 reserves free ones.
	BasePort int
	// Args go to every `trivet serve`, behind the cluster's own.
	Args []string
	// Env is added to every member's environment.
	Env []string
	// Root gives each member a network namespace and a disk of its own, in place of
	// ports on loopback. It takes root; see CanRoot.
	Root bool
	// Volumes has those disks be ext4 on block devices, which log in the way that members have
	// on most machines, and can keep a dead process's writes.
	Volumes bool
	// Links puts the forwarders between the members.
	Links bool
	// Clocks says that the binary is of BuildWithWallClocks.
	Clocks bool
	// TLS secures the cluster. The certificates are in Dir/certs, and also cover 127.0.0.1. It excludes Links.
	TLS bool
	// EtcdPort, if set, is where members with Root serve the etcd API.
	EtcdPort string
	// OnDeath, if set, is called when a member exits unexpectedly. It must not call the cluster.
	OnDeath func(error)
}

// Cluster is a set of members. Its methods are safe for concurrent use.
type Cluster struct {
	// AdminDir has the ca.crt and token for requests to secured members. It defaults to CertsDir("admin").
	AdminDir string

	cfg   Config
	links *links  // nil without Links
	root  *rooted // nil without Root

	mu           sync.Mutex
	members      []*Member
	releasePorts []func()
}

// Open is New followed by StartAll.
func Open(ctx context.Context, cfg Config) (*Cluster, error) {
	c, err := New(cfg)
	if err != nil {
		return nil, err
	}
	if err := c.StartAll(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// New prepares members n1 to nN as an initial cluster, without starting them. The caller must call Close.
func New(cfg Config) (_ *Cluster, err error) {
	if cfg.Nodes < 1 || cfg.Nodes > 9 {
		return nil, fmt.Errorf("a cluster has 1 to 9 nodes, not %d", cfg.Nodes)
	}
	c := &Cluster{cfg: cfg}
	c.AdminDir = c.CertsDir("admin")
	defer func() {
		if err != nil {
			c.Close()
		}
	}()
	var ids []string
	for i := range cfg.Nodes {
		ids = append(ids, fmt.Sprintf("n%d", i+1))
	}
	if cfg.Root {
		err = c.placeInNamespaces(ids)
	} else {
		err = c.placeOnLoopback(ids)
	}
	if err == nil && cfg.TLS {
		err = c.CreateCerts()
	}
	if err != nil {
		return nil, err
	}
	for _, m := range c.members {
		m.Bootstrap = InitialCluster(c.members...)
		if cfg.Clocks {
			path, err := filepath.Abs(c.wall(m.ID))
			if err != nil {
				return nil, err
			}
			if err := os.WriteFile(path, make([]byte, 8), 0o600); err != nil {
				return nil, err
			}
			m.Env = append(m.Env, wallVariable+"="+path)
		}
	}
	return c, nil
}

// InitialCluster returns the Member.Bootstrap for a new cluster of these members.
func InitialCluster(members ...*Member) []string {
	var peers []string
	for _, m := range members {
		peers = append(peers, m.ID+"="+m.Advertised)
	}
	return []string{"--initial-cluster", strings.Join(peers, ",")}
}

// StartAll starts the members that are down, and waits until their API ports accept connections.
func (c *Cluster) StartAll(ctx context.Context) error {
	members := c.Members()
	errs := make([]error, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() { errs[i] = m.Start(ctx) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Add prepares a member on new loopback ports, with an empty Bootstrap and no forwarder. If a member has
// that ID, Add kills and replaces it, but keeps its files. It does not support Config.Root.
func (c *Cluster) Add(id string) (*Member, error) {
	first, release, err := testports.Reserve()
	if err != nil {
		return nil, err
	}
	m := c.newMember(id, loopback(first), loopback(first+1))
	m.firstPort = first
	c.Remove(id)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members, c.releasePorts = append(c.members, m), append(c.releasePorts, release)
	return m, nil
}

// Remove kills the member with this ID, if any, and stops tracking it and its Deaths. Its files and the
// Raft configuration are unchanged, and its ports stay reserved, because peers may still dial them.
func (c *Cluster) Remove(id string) {
	if m := c.Member(id); m != nil {
		m.Kill()
		m.cgroup.remove()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.members = slices.DeleteFunc(c.members, func(other *Member) bool { return other == m })
	}
}

// Members returns the members, running or not, in the order in which they were added.
func (c *Cluster) Members() []*Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.members)
}

// Member returns the member with this ID, or nil.
func (c *Cluster) Member(id string) *Member {
	for _, m := range c.Members() {
		if m.ID == id {
			return m
		}
	}
	return nil
}

// URLs returns the URLs of all members but the given ones.
func (c *Cluster) URLs(except ...*Member) (urls []string) {
	for _, m := range c.Members() {
		if !slices.Contains(except, m) {
			urls = append(urls, m.URL())
		}
	}
	return urls
}

// Dir returns the directory with the data, logs and certificates.
func (c *Cluster) Dir() string { return c.cfg.Dir }

// placeOnLoopback gives each member its ports, and a forwarder with Config.Links.
func (c *Cluster) placeOnLoopback(ids []string) (err error) {
	behind, byAddress := map[string]string{}, map[string]string{}
	for i, id := range ids {
		m, err := c.Add(id)
		if err != nil {
			return err
		}
		forwarder := loopback(m.firstPort + 2)
		if base := c.cfg.BasePort; base != 0 {
			m.API, m.Peer, forwarder = loopback(base+1+i), loopback(base+11+i), loopback(base+21+i)
		}
		if m.Advertised = m.Peer; c.cfg.Links {
			m.Advertised, behind[forwarder], byAddress[forwarder] = forwarder, m.Peer, id
		}
	}
	if c.cfg.Links {
		c.links, err = openLinks(behind, byAddress)
	}
	return err
}

// placeInNamespaces gives each member a network and a disk of its own. Every
// second one keeps its log in bolt, unless Config.Args chooses the log store.
func (c *Cluster) placeInNamespaces(ids []string) (err error) {
	if c.root, err = openRoot(ids, c.cfg.Dir, c.cfg.Volumes); err != nil {
		return err
	}
	for i, id := range ids {
		at := func(port int) string { return fmt.Sprintf("%v:%d", c.root.addr[id], port) }
		m := c.newMember(id, at(rootAPIPort), at(rootPeerPort))
		m.launch = c.root.space[id].launch
		if !c.cfg.TLS {
			m.Args = slices.Insert(m.Args, 0, "--insecure") // nobody else is in this network
		}
		if c.cfg.EtcdPort != "" {
			m.Args = slices.Insert(m.Args, 0, "--etcd", fmt.Sprintf("%v:%s", c.root.addr[id], c.cfg.EtcdPort))
		}
		if i%2 == 1 && !c.cfg.Volumes && !slices.Contains(m.Args, "--log-store") {
			m.Args = slices.Insert(m.Args, 0, "--log-store", "boltdb")
		}
		c.members = append(c.members, m)
	}
	return nil
}

// PID returns the process ID of a running member.
func (c *Cluster) PID(id string) (int, error) {
	if p := c.Member(id).Process(); p.Running() {
		return p.PID(), nil
	}
	return 0, fmt.Errorf("member %s is down", id)
}

// LaunchBeside starts a command in a member's network namespace.
func (c *Cluster) LaunchBeside(id string, cmd *exec.Cmd) error { return c.Member(id).launch(cmd) }

// ShrinkDisk leaves a member this much free space, as if another program had used the rest. It needs
// Root without Volumes.
func (c *Cluster) ShrinkDisk(id string, freeBytes int64) { c.root.disks[id].Leave(freeBytes) }

func (c *Cluster) newMember(id, api, peer string) *Member {
	m := &Member{
		ID: id, API: api, Peer: peer, Advertised: peer, Data: filepath.Join(c.cfg.Dir, id), Log: filepath.Join(c.cfg.Dir, id+".log"),
		Binary: c.cfg.Binary, Args: slices.Clone(c.cfg.Args), Env: slices.Clone(c.cfg.Env), cluster: c, launch: Launch,
	}
	m.Command = m.ServeCommand
	if c.cfg.TLS {
		m.Certs = c.CertsDir(id)
	}
	return m
}

// CanRoot says what Config.Root is missing here, with Config.Volumes or without; nil for nothing.
func CanRoot(dir string, volumes bool) error {
	defer os.RemoveAll(dir)
	r, err := openRoot([]string{"n1"}, dir, volumes)
	if err == nil {
		r.close(false)
	}
	return err
}

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// Nodes returns the members.
func (c *Cluster) Nodes() []api.Node {
	var nodes []api.Node
	for _, m := range c.Members() {
		nodes = append(nodes, api.Node{ID: m.ID, URL: m.URL()})
	}
	return nodes
}

// Environment is what the nemesis gets; Leader is not set.
func (c *Cluster) Environment() *nemesis.Environment {
	env := &nemesis.Environment{Nodes: c.Nodes(), Processes: c}
	if c.links != nil {
		env.Links = c.links
	}
	if c.root != nil {
		c.root.environment(c, env)
	}
	if c.cfg.Clocks {
		env.Clocks = c
	}
	return env
}

var _ nemesis.Clocks = (*Cluster)(nil)
var _ nemesis.Processes = (*Cluster)(nil)

// Kill, Start, Pause and Resume implement nemesis.Processes.
func (c *Cluster) Kill(id string) error                       { c.Member(id).Kill(); return nil }
func (c *Cluster) Start(ctx context.Context, id string) error { return c.Member(id).Start(ctx) }
func (c *Cluster) Pause(id string) error                      { return c.signal(id, syscall.SIGSTOP) }
func (c *Cluster) Resume(id string) error                     { return c.signal(id, syscall.SIGCONT) }

func (c *Cluster) signal(id string, s os.Signal) error {
	if err := c.Member(id).Process().Signal(s); err != nil {
		return fmt.Errorf("member %s: %w", id, err)
	}
	return nil
}

// Forget kills and wipes a member that was removed at the given time. Its next start joins the others.
func (c *Cluster) Forget(id string, since time.Time) error {
	m := c.Member(id)
	m.ExpectExit(since)
	m.Kill()
	m.Bootstrap = []string{"--join", strings.Join(c.URLs(m), ",")}
	if c.root != nil {
		return c.root.disks[id].wipe()
	}
	return os.RemoveAll(m.Data)
}

// Deaths returns what became of processes that ended without having been told
// to: each is a fault of the program under test.
func (c *Cluster) Deaths() []string {
	var all []string
	for _, m := range c.Members() {
		m.mu.Lock()
		for _, d := range m.deaths {
			all = append(all, d.err.Error())
		}
		m.mu.Unlock()
	}
	return all
}

// Close kills all processes, and leaves the data in the members' folders. It can
// be called again.
func (c *Cluster) Close() {
	var wg sync.WaitGroup
	for _, m := range c.Members() {
		wg.Go(func() {
			m.Kill()
			m.cgroup.remove()
		})
	}
	wg.Wait()
	if c.links != nil {
		c.links.close()
	}
	if c.root != nil {
		c.root.close(true)
		c.root = nil
	}
	for _, release := range c.releasePorts {
		release()
	}
}

// RemoveData removes the members' data folders. The cluster is closed.
func (c *Cluster) RemoveData() (err error) {
	for _, m := range c.Members() {
		err = errors.Join(err, os.RemoveAll(m.Data))
	}
	return err
}

// Logs returns the paths of the members' logs.
func (c *Cluster) Logs() []string {
	var out []string
	for _, m := range c.Members() {
		if _, err := os.Stat(m.Log); err == nil {
			out = append(out, m.Log)
		}
	}
	return out
}
