package loadcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"

	"trivet/client"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// A row may need a unique value that another key holds until its own row is written. The cluster checks uniqueness
// at the end of a transaction, so a sync writes such a row after that holder or, if they form a cycle, together with
// it. Only a cycle that does not fit in one transaction is opened by deleting a holder until its row is written.

// dependentPut is a put that may depend on others.
type dependentPut struct {
	change
	// holders are the puts that give up the unique values that this one needs.
	holders []*dependentPut
	// visited is for dependencyOrder. settled is set once the put was applied or abandoned, and vacated while
	// its key is deleted to open a cycle.
	visited, settled, vacated bool
}

// writeConflicting applies the puts of the transactions that a unique index has rejected.
func (w *syncWriter) writeConflicting(ctx context.Context) error {
	if len(w.conflicting) == 0 {
		return nil
	}
	puts, err := w.findHolders(ctx)
	if err != nil {
		return err
	}
	defer w.reportVacated(puts)
	var group []*dependentPut
	for related := range dependencyOrder(puts) {
		for some := range slices.Chunk(related, groupRows) {
			if len(group)+len(some) > groupRows {
				if err := w.writeDependent(ctx, group); err != nil {
					return err
				}
				group = nil
			}
			group = append(group, some...)
		}
	}
	return w.writeDependent(ctx, group)
}

// findHolders reads the documents that the conflicting puts replace, and returns these puts with their holders.
func (w *syncWriter) findHolders(ctx context.Context) (puts []*dependentPut, _ error) {
	indexes, err := w.uniqueIndexes(ctx)
	if err != nil {
		return nil, err
	}
	var (
		mu      sync.Mutex
		needed  [][]string // by position in puts
		givenUp = map[string]*dependentPut{}
	)
	err = w.inGroups(ctx, w.conflicting, loadWriters/4, func(group []edit) error {
		for _, e := range group {
			old, err := w.c.Get(ctx, string(e.Key))
			if err != nil && !errors.Is(err, client.ErrNotFound) {
				return err
			}
			if old.ModRevision != e.revision { // it keeps its values, so a cycle through it must not be opened
				w.countEdit(e, false)
				continue
			}
			put, before, after := &dependentPut{change: e.change}, indexes.entries(e.Key, old.Value), indexes.entries(e.Key, e.Value)
			mu.Lock()
			for _, entry := range before {
				if !slices.Contains(after, entry) {
					givenUp[entry] = put
				}
			}
			puts, needed = append(puts, put), append(needed, after)
			w.log.progress.Show("read the unique values of %d of %d keys", len(puts), len(w.conflicting))
			mu.Unlock()
		}
		return nil
	})
	for i, put := range puts {
		for _, entry := range needed[i] {
			if holder := givenUp[entry]; holder != nil {
				put.holders = append(put.holders, holder)
			}
		}
	}
	return puts, err
}

// dependencyOrder yields lists of puts whose holders are in the same or an earlier list. Within a list, holders come
// first, except in a cycle. It is a depth-first search with its own stack, because a chain can span a whole table.
func dependencyOrder(puts []*dependentPut) iter.Seq[[]*dependentPut] {
	return func(yield func([]*dependentPut) bool) {
		for _, root := range puts {
			if root.visited {
				continue
			}
			var related []*dependentPut
			for path := []*dependentPut{root}; len(path) > 0; {
				last := path[len(path)-1]
				last.visited = true
				if i := slices.IndexFunc(last.holders, func(h *dependentPut) bool { return !h.visited }); i >= 0 {
					path = append(path, last.holders[i])
				} else {
					related, path = append(related, last), path[:len(path)-1]
				}
			}
			if !yield(related) {
				return
			}
		}
	}
}

// writeDependent applies puts in one transaction, without the rows that the cluster rejects.
func (w *syncWriter) writeDependent(ctx context.Context, group []*dependentPut) error {
	for len(group) > 0 {
		all, edits, err := w.editsFor(group)
		if err != nil {
			return err
		}
		applied, err := w.commit(ctx, edits)
		if err == nil {
			for i, put := range all {
				if !edits[i].remove {
					put.settled, put.vacated = true, false
					w.countEdit(edits[i], applied[i])
				} else if applied[i] {
					put.revision, put.vacated = 0, true
				}
			}
			return nil
		}
		refusal, ok := errors.AsType[*client.Error](err)
		if !ok || !rejectsRow(err) {
			return err
		}
		if i := slices.IndexFunc(edits[:len(group)], func(e edit) bool { return len(group) == 1 || refusal.Index != "" && string(e.Key) == refusal.Key }); i >= 0 {
			w.reject(edits[i].Pair, err)
			group[i].settled = true
			group = slices.Concat(group[:i], group[i+1:])
			continue
		}
		if err := w.writeDependent(ctx, group[:len(group)/2]); err != nil { // the transaction is too large
			return err
		}
		group = group[len(group)/2:]
	}
	return nil
}

// editsFor returns the puts of a group, followed by the holders that must be deleted for them, and an edit for each.
func (w *syncWriter) editsFor(group []*dependentPut) (all []*dependentPut, edits []edit, _ error) {
	all = slices.Clone(group)
	for _, put := range group {
		for _, holder := range put.holders {
			if !holder.settled && !holder.vacated && !slices.Contains(all, holder) {
				all = append(all, holder)
			}
		}
	}
	for i, put := range all {
		p, err := w.input.pairAt(put.offset)
		if err != nil {
			return nil, nil, err
		}
		edits = append(edits, edit{put.change, p, i >= len(group)})
	}
	return all, edits, nil
}

func (w *syncWriter) reportVacated(puts []*dependentPut) {
	for _, put := range puts {
		if !put.vacated {
			continue
		}
		w.deleted.Add(1)
		if p, err := w.input.pairAt(put.offset); err == nil { // the sync has failed already
			w.log.error(p.Line, fmt.Errorf("%.200q was deleted to free a unique value, and is missing until a sync writes this row", p.Key))
		}
	}
}

type uniqueIndex struct {
	prefix  string
	entries func(document []byte) []string
}

type uniqueIndexes []uniqueIndex

// uniqueIndexes returns the unique indexes that the token may read.
func (w *syncWriter) uniqueIndexes(ctx context.Context) (unique uniqueIndexes, _ error) {
	all, err := w.c.Indexes(ctx)
	for _, index := range all {
		if !index.Unique || index.State == client.IndexFailed {
			continue
		}
		spec := &trivetpb.IndexSpec{}
		for _, f := range index.Fields {
			field := &trivetpb.IndexField{
				Field: f.Field, FoldAscii: f.FoldASCII, Each: f.Each,
				Type: trivetpb.IndexField_Type(trivetpb.IndexField_Type_value[strings.ToUpper(string(f.Type))]),
			}
			if f.Default != nil {
				text, _ := json.Marshal(f.Default) // it was decoded from JSON
				field.Default = string(text)
			}
			spec.Fields = append(spec.Fields, field)
		}
		unique = append(unique, uniqueIndex{index.Prefix, store.IndexEntries(spec)})
	}
	return unique, err
}

// entries returns the entries of a document in all indexes, each preceded by the position of its index.
func (indexes uniqueIndexes) entries(key, document []byte) (entries []string) {
	for i, index := range indexes {
		if strings.HasPrefix(string(key), index.prefix) {
			for _, entry := range index.entries(document) {
				entries = append(entries, string(rune(i))+entry)
			}
		}
	}
	return entries
}
