package loadcmd

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"trivet/cmd/trivet/internal/kvfile"
	"trivet/cmd/trivet/internal/loadcmd/duplicates"
	"trivet/cmd/trivet/internal/loadcmd/rowfile"
)

// checkedInput is the result of the first pass.
type checkedInput struct {
	scanResult
	// pairs is the number of pairs to load. longest has the longest value, and preview has the first pairs.
	pairs   int64
	longest kvfile.Pair
	preview []kvfile.Pair
	// commonPrefix is the text with which all keys begin.
	commonPrefix []byte
	// distinct is set if no key occurs twice.
	distinct bool
	// keyDepth is the greatest depth of the keys in a comparison with --key.
	keyDepth rowfile.Depth

	// keys has the keys, and marks the duplicates that are left out. An entry's row is its offset in the spool in a
	// comparison, and otherwise its position.
	keys duplicates.Finder
	// spool has the pairs. It is nil in a dry run.
	spool *spool
	// rescan, if set, replaces a spool that has failed.
	rescan func(context.Context, rowVisitor) error
}

func (in *checkedInput) close() {
	if in.keys.Close(); in.spool != nil {
		in.spool.close()
	}
}

// pairAt returns the pair at an offset in the spool. It is safe for concurrent use.
func (in *checkedInput) pairAt(offset int64) (kvfile.Pair, error) {
	record, err := in.spool.at(offset)
	if err != nil {
		return kvfile.Pair{}, err
	}
	_, p := decodePair(record)
	return p, nil
}

// each calls visit for the pairs of a plain load, in the order of the input.
func (in *checkedInput) each(ctx context.Context, visit func(kvfile.Pair) error) error {
	load := func(position int64, p kvfile.Pair) error {
		if duplicate, err := in.keys.Marked(position); err != nil || duplicate {
			return err
		}
		return visit(p)
	}
	if in.rescan == nil {
		return in.spool.each(func(record []byte) error { return load(decodePair(slices.Clone(record))) })
	}
	var skipped int64
	return in.rescan(ctx, rowVisitor{load: load, warn: func(int, string) {}, bad: func(line int, err error) error {
		if skipped++; skipped > in.count.bad {
			return fmt.Errorf("line %d: the file has changed since it was checked: %w", line, err)
		}
		return nil
	}})
}

// rescanner returns a function that scans in again from its current offset, or nil unless in is a regular file.
func (o *loadOptions) rescanner(in io.Reader) func(context.Context, rowVisitor) error {
	file, ok := in.(*os.File)
	if !ok {
		return nil
	}
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	begin, err := file.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil
	}
	return func(ctx context.Context, v rowVisitor) error {
		_, err := file.Seek(begin, io.SeekStart)
		if err == nil {
			_, err = o.scan(ctx, file, v)
		}
		return err
	}
}
