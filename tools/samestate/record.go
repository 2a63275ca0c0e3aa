//go:build ignore

package store

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"sync"
	"testing/iotest"
	"weak"

	"trivet/internal/trivetpb"
)

// A tape is a file in the directory $TAPES, with a line of JSON for each change that one Store was asked to make. It
// ends at maxTapeBytes, so that the tests of scale do not dominate the comparison.
const maxTapeBytes = 8 << 20

type tape struct {
	name  string
	bytes int
}

var (
	tapesMu sync.Mutex
	tapes   = map[weak.Pointer[Store]]*tape{}
)

func (s *Store) record(event map[string]any) {
	dir := os.Getenv("TAPES")
	if dir == "" {
		return
	}
	tapesMu.Lock()
	defer tapesMu.Unlock()
	t := tapes[weak.Make(s)]
	if t == nil {
		f := mustRecord(os.CreateTemp(dir, ""))
		t = &tape{name: f.Name()}
		tapes[weak.Make(s)] = t
		f.Close()
	}
	if t.bytes > maxTapeBytes {
		return
	}
	event["Level"], event["EagerWork"] = s.level, s.eagerWork
	line := append(mustRecord(json.Marshal(event)), '\n')
	if t.bytes += len(line); t.bytes <= maxTapeBytes {
		f := mustRecord(os.OpenFile(t.name, os.O_WRONLY|os.O_APPEND, 0))
		defer f.Close()
		mustRecord(f.Write(line))
	}
}

func mustRecord[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (s *Store) apply(index uint64, entry *trivetpb.Entry, partial bool) ([]*trivetpb.Result, error) {
	s.record(map[string]any{"Index": index, "Entry": mustRecord(entry.MarshalVT()), "Partial": partial})
	return s.untapedapply(index, entry, partial)
}

func (s *Store) Restore(r io.Reader) error {
	file, err := io.ReadAll(r)
	if err != nil {
		return s.untapedRestore(io.MultiReader(bytes.NewReader(file), iotest.ErrReader(err)))
	}
	s.record(map[string]any{"Snapshot": file})
	return s.untapedRestore(bytes.NewReader(file))
}

func (s *Store) Detach(from Lineage) {
	s.record(map[string]any{"Detach": from})
	s.untapedDetach(from)
}
