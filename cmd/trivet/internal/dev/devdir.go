package dev

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gofrs/flock"

	"trivet/internal/atomicfile"
	"trivet/internal/memberfiles"
)

// devDir is the directory of a local cluster. One `trivet dev` at a time locks it.
//
//	dev.lock     the lock; has the process ID of the dev that holds it
//	dev.json     describes the cluster (devState). dev does not touch files that it
//	             does not account for
//	n1/, n2/, …  the members' data directories
//	n1.log, …    the members' logs
type devDir struct {
	path  string
	lock  *flock.Flock
	state devState
}

// devState is the content of dev.json.
type devState struct {
	Format int `json:"format"`
	// Token makes the cluster different from every earlier one in this directory.
	Token string `json:"token"`
	Nodes int    `json:"nodes"`
	// PeerPort is n1's peer port. It cannot change, because the Raft configuration records it.
	PeerPort int `json:"peer_port"`
	// Clear is the number of old members whose files must be deleted before the new cluster starts. It is
	// persisted before the first deletion, so that after a crash neither cluster starts from partially deleted
	// files.
	Clear int `json:"clear,omitempty"`
	// Begun is set once the cluster has started, with all running members ready. From then on, a missing data
	// directory must not be recreated: the member would still count as a voter, but would have lost the entries
	// that it acknowledged.
	Begun bool `json:"begun"`
	// Removed has the IDs of members that were removed from the cluster, and have not served since. Their data directories may be missing.
	Removed []string `json:"removed,omitempty"`
}

const (
	devFormat    = 1
	devStateFile = "dev.json"
	devLockFile  = "dev.lock"
)

// devOptions holds the settings that were given explicitly. Zero fields are unspecified.
type devOptions struct {
	nodes, peerPort int
	fresh           bool
}

// openDevDir creates and locks the directory, and loads its state. A new cluster's state is persisted only by
// create.
func openDevDir(path string, wants devOptions) (*devDir, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("--dir: %w", err)
	}
	lock, err := lockDevDir(path)
	if err != nil {
		return nil, err
	}
	d := &devDir{path: path, lock: lock}
	if err := d.load(wants); err != nil {
		d.close()
		return nil, err
	}
	return d, nil
}

func lockDevDir(path string) (*flock.Flock, error) {
	name := filepath.Join(path, devLockFile)
	lock := flock.New(name, flock.SetFlag(os.O_CREATE|os.O_RDWR))
	locked, err := lock.TryLock()
	if err != nil {
		return nil, fmt.Errorf("--dir: locking %s: %w", name, err)
	}
	if !locked {
		holder, _ := os.ReadFile(name)
		return nil, fmt.Errorf("directory %s is in use by another trivet dev (pid %.20s)", path, strings.TrimSpace(string(holder)))
	}
	_ = os.WriteFile(name, fmt.Appendln(nil, os.Getpid()), 0o600) // only the message above needs it
	return lock, nil
}

func (d *devDir) close() { d.lock.Close() }

// data returns the path of a member's data directory.
func (d *devDir) data(id string) string { return filepath.Join(d.path, id) }
func (d *devDir) log(id string) string  { return filepath.Join(d.path, id+".log") }

func devID(i int) string { return fmt.Sprintf("n%d", i+1) }

// load reads dev.json, or prepares a new cluster's state. It fails if the options conflict with the existing
// cluster.
func (d *devDir) load(wants devOptions) error {
	name := filepath.Join(d.path, devStateFile)
	b, err := os.ReadFile(name)
	found := err == nil
	switch {
	case found:
		if err := json.Unmarshal(b, &d.state); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if s := d.state; s.Format != devFormat || s.Token == "" || s.Nodes < 1 || s.Nodes > maxDevNodes || s.Clear < 0 || s.Clear > maxDevNodes {
			return fmt.Errorf("%s: not a file that this version of trivet dev wrote", name)
		}
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	if !found || wants.fresh {
		old := d.state
		d.state = devState{
			Format: devFormat, Token: rand.Text(), Nodes: wants.nodes, PeerPort: wants.peerPort,
			Clear: max(old.Nodes, old.Clear),
		}
		if d.state.Nodes == 0 {
			d.state.Nodes = defaultDevNodes
		}
		if d.state.PeerPort == 0 {
			d.state.PeerPort = defaultDevPeerPort
		}
		return d.checkForeignFiles()
	}
	s := d.state
	if wants.nodes != 0 && wants.nodes != s.Nodes {
		return fmt.Errorf("--nodes: directory %s holds a cluster of %d members, not %d (use --fresh to start over)", d.path, s.Nodes, wants.nodes)
	}
	if wants.peerPort != 0 && wants.peerPort != s.PeerPort {
		return fmt.Errorf("--peer-port: the cluster in %s uses peer ports starting at %d, not %d (use --fresh to start over)", d.path, s.PeerPort, wants.peerPort)
	}
	if s.Clear > 0 {
		return d.checkForeignFiles()
	}
	for i := range s.Nodes {
		if err := d.checkData(devID(i)); s.Begun && err != nil && !d.isRemoved(devID(i)) {
			return fmt.Errorf("the data of %s is missing from %s: %w (use --fresh to start over)", devID(i), d.path, err)
		}
	}
	return nil
}

// checkData returns an error unless the member's data directory contains member.json.
func (d *devDir) checkData(id string) error {
	_, err := os.Stat(filepath.Join(d.data(id), "member.json"))
	return err
}

func (d *devDir) isRemoved(id string) bool { return slices.Contains(d.state.Removed, id) }

// markRemoved records that a member was removed from the cluster, or that it is a member again.
func (d *devDir) markRemoved(id string, removed bool) error {
	switch i := slices.Index(d.state.Removed, id); {
	case removed && i < 0:
		d.state.Removed = append(d.state.Removed, id)
	case !removed && i >= 0:
		d.state.Removed = slices.Delete(d.state.Removed, i, i+1)
	default:
		return nil
	}
	return d.save()
}

// checkForeignFiles returns an error if the new cluster would reuse or delete a file that dev did not create.
func (d *devDir) checkForeignFiles() error {
	for i := range d.state.Clear {
		data := d.data(devID(i))
		if foreign, err := memberfiles.Foreign(data); err != nil {
			return fmt.Errorf("--fresh: %s: %w", data, err)
		} else if foreign != "" {
			return fmt.Errorf("--fresh would delete %s, which trivet dev did not create: move or delete it first", filepath.Join(data, foreign))
		}
	}
	for i := d.state.Clear; i < d.state.Nodes; i++ {
		for _, name := range []string{d.data(devID(i)), d.log(devID(i))} {
			if _, err := os.Lstat(name); err == nil {
				return fmt.Errorf("%s already exists and was not created by trivet dev: choose another --dir", name)
			}
		}
	}
	return nil
}

// create writes dev.json for a new cluster, and deletes the files of the old one.
func (d *devDir) create() error {
	if d.state.Begun {
		return nil
	}
	if err := d.save(); err != nil {
		return err
	}
	if d.state.Clear == 0 {
		return nil
	}
	for i := range d.state.Clear {
		for _, name := range []string{d.data(devID(i)), d.log(devID(i))} {
			if err := os.RemoveAll(name); err != nil {
				return fmt.Errorf("--fresh: %w", err)
			}
		}
	}
	d.state.Clear = 0
	return d.save()
}

// markBegun sets Begun and persists it.
func (d *devDir) markBegun() error {
	if d.state.Begun {
		return nil
	}
	d.state.Begun = true
	return d.save()
}

// save replaces dev.json atomically.
func (d *devDir) save() error {
	b, err := json.MarshalIndent(d.state, "", "  ")
	if err != nil {
		return err
	}
	name := filepath.Join(d.path, devStateFile)
	if err := atomicfile.Write(name, append(b, '\n'), atomicfile.Options{}); err != nil {
		return fmt.Errorf("writing %s: %w", name, err)
	}
	return nil
}

// lastLine returns the last line that was logged after offset, which usually explains why a process exited.
func lastLine(name string, offset int64) string {
	f, err := os.Open(name)
	if err != nil {
		return ""
	}
	defer f.Close()
	end, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return ""
	}
	const most = 4 << 10
	b := make([]byte, min(end-min(offset, end), most))
	if _, err := f.ReadAt(b, end-int64(len(b))); err != nil {
		return ""
	}
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	return lines[len(lines)-1]
}
