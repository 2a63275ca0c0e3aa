package snapshotdir

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc64"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"
)

const metaName, stateName = "meta.json", "state.bin"

// meta is the content of meta.json. Peers stays empty, because raft reads it only in version 0 snapshots.
type meta struct {
	raft.SnapshotMeta
	// CRC is the checksum of state.bin.
	CRC []byte
	// Checksum covers the other fields. raft.FileSnapshotStore neither writes nor reads it.
	Checksum string
}

func newChecksum() hash.Hash64 { return crc64.New(crc64.MakeTable(crc64.ECMA)) }

// checksum returns the value of Checksum, and is part of the on-disk format. It covers the values rather than
// their JSON, which would change if raft's types gained a field.
func (m *meta) checksum() string {
	sum := newChecksum()
	fmt.Fprintf(sum, "%d %x %d %d %d %d %x\n", m.Version, m.ID, m.Term, m.Index, m.ConfigurationIndex, m.Size, m.CRC)
	for _, s := range m.Configuration.Servers {
		fmt.Fprintf(sum, "%d %x %x\n", int(s.Suffrage), asInJSON(string(s.ID)), asInJSON(string(s.Address)))
	}
	return fmt.Sprintf("%016x", sum.Sum64())
}

// asInJSON returns s as it is after a JSON round trip, which replaces each invalid UTF-8 byte with U+FFFD.
func asInJSON(s string) string { return string([]rune(s)) }

// write creates and syncs the meta.json in a directory.
func (m *meta) write(dirPath string) error {
	m.Checksum = m.checksum()
	file, err := createFile(filepath.Join(dirPath, metaName))
	if err != nil {
		return err
	}
	return cmp.Or(json.NewEncoder(file).Encode(m), syncFile(file), file.Close())
}

func createFile(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
}

// readMeta reads a directory's meta.json, and verifies its checksum if it has one. It ignores a byte order
// mark, which an editor may have added.
func readMeta(dirPath string) (*meta, error) {
	m := &meta{}
	b, err := os.ReadFile(filepath.Join(dirPath, metaName))
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(bytes.TrimPrefix(b, []byte("\ufeff")), m); err != nil {
		return nil, corruptionError("its meta.json cannot be read (%v)", err)
	}
	if m.Checksum != "" && m.Checksum != m.checksum() {
		return nil, corruptionError("its meta.json does not match its checksum")
	}
	return m, nil
}

// checkedMeta is readMeta, but also checks the metadata against the directory's name and the state's size.
// Without a checksum, corruption of the configuration can still go undetected.
func checkedMeta(dirPath string) (*meta, error) {
	m, err := readMeta(dirPath)
	state, statErr := os.Stat(filepath.Join(dirPath, stateName))
	if err = cmp.Or(err, statErr); errors.Is(err, os.ErrNotExist) {
		return nil, corruptionError("a file is missing (%v)", err)
	} else if err != nil {
		return nil, err
	}
	n, _ := parseName(filepath.Base(dirPath))
	switch {
	case m.Checksum != "" && m.ID != filepath.Base(dirPath):
		return nil, fmt.Errorf("it was written as %s: restore that name, or move it elsewhere if it is a copy", m.ID)
	case m.Term != n.term || m.Index != n.index:
		return nil, corruptionError("its meta.json has term %d and index %d, which do not match its name", m.Term, m.Index)
	case m.ID != filepath.Base(dirPath):
		return nil, corruptionError("its meta.json has a different name, %q", m.ID)
	case m.Size != state.Size():
		return nil, corruptionError("its state.bin has %d bytes, but its meta.json records %d", state.Size(), m.Size)
	case m.Term == 0 || m.Version != raft.SnapshotVersionMax || len(m.Configuration.Servers) == 0 || m.ConfigurationIndex > m.Index:
		return nil, corruptionError("its meta.json is invalid")
	}
	return m, nil
}

// corruptionError returns an error about a corrupt snapshot, with advice for the operator.
func corruptionError(format string, args ...any) error {
	return fmt.Errorf(format+advice, args...)
}

const advice = "; if trivet status shows a healthy quorum of other members, replace this member (trivet cluster remove, then trivet serve --join with an empty directory); otherwise keep its directory, and recover another member or restore a backup"

// WithoutAdvice strips the operator advice from an error returned by a Dir. The advice is meant for a member
// that cannot start, and does not apply to a running member, which can write a new snapshot.
func WithoutAdvice(err error) error {
	if text, ok := strings.CutSuffix(err.Error(), advice); ok {
		return errors.New(text)
	}
	return err
}
