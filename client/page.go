package client

import (
	"bytes"
	"unsafe"
)

// listPage is one page of a list.
//
// It stays in protobuf form. On arrival it is only validated, so that a malformed page fails as a whole. Items
// are decoded lazily in the caller's goroutine, and their keys and values point into one copy of the page.
// Copying each key and value separately was half the cost of a list.
type listPage struct {
	// blocks holds a copy of the message, split at field boundaries. field is the protobuf field number of the
	// items, and n is their count.
	blocks   [][]byte
	field    int
	n        int
	keysOnly bool
	one      [1][]byte // backs blocks, since most pages have one

	revision uint64
	count    uint64
	// more is set if further items follow. next is the cursor for them, if the server sent one.
	more bool
	next string
	// check is set if it was requested; see Tx.addCheck.
	check string
	// last is the key of the last item visited.
	last string
	// examined is the number of documents that the member read for a request with conditions. lastExamined is the key
	// at which a list with conditions stopped, if more follow.
	examined     uint64
	lastExamined string
}

// pageBlock limits the size of a block, because a retained item keeps its whole block alive. A larger item gets
// its own block. 32 KiB is the largest size class of Go's allocator.
const pageBlock = 32 << 10

// each calls visit for each item in order, and returns false as soon as visit does. Call it only once: the
// caller owns the values and may modify them.
func (p *listPage) each(visit func(Item) bool) bool {
	for _, b := range p.blocks {
		for len(b) > 0 {
			field, _, data, rest, _ := protoField(b)
			if b = rest; field != p.field {
				continue
			}
			var it rawItem
			_, _ = it.read(data) // cannot fail: take has checked it
			item := it.inPlace(p.keysOnly)
			p.last = item.Key
			if !visit(item) {
				return false
			}
		}
	}
	return true
}

// inPlace returns the item without copying its key and value. The underlying memory must not be reused. The
// value has no spare capacity, and is non-nil even if empty.
func (it *rawItem) inPlace(keysOnly bool) Item {
	it.Key = unsafe.String(unsafe.SliceData(it.key), len(it.key))
	if !keysOnly {
		if it.Value = it.value; it.Value == nil {
			it.Value = []byte{}
		}
	}
	return it.Item
}

// take validates the message b and copies it into blocks. itemField is the field number of its items.
func (p *listPage) take(b []byte, itemField int) error {
	p.field, p.blocks = itemField, p.one[:0]
	block := b // start of the current block
	for rest := b; len(rest) > 0; {
		field, _, data, after, ok := protoField(rest)
		if !ok {
			return errMalformed
		}
		if field == itemField {
			var it rawItem
			err, lacks := it.read(data)
			if err == nil {
				err = lacks
			}
			if err != nil {
				return err
			}
			p.n++
		}
		if before := len(block) - len(rest); before > 0 && len(block)-len(after) > pageBlock {
			p.blocks = append(p.blocks, bytes.Clone(block[:before]))
			block = rest
		}
		rest = after
	}
	if len(block) > 0 {
		p.blocks = append(p.blocks, bytes.Clone(block))
	}
	return nil
}

// protoPage decodes a RangePage.
func protoPage(b []byte, keysOnly bool) (*listPage, error) {
	p := &listPage{keysOnly: keysOnly}
	if err := p.take(b, 2); err != nil {
		return nil, err
	}
	for len(b) > 0 {
		field, number, data, rest, _ := protoField(b)
		b = rest
		switch field {
		case 1:
			p.revision = number
		case 3:
			p.count = number
		case 4:
			p.next = string(data)
		case 6:
			p.check = string(data)
		case 7:
			p.examined = number
		case 8:
			p.lastExamined = string(data)
		}
	}
	if p.more = p.next != ""; p.revision == 0 {
		return nil, missing("revision")
	}
	return p, nil
}

// protoRange decodes a RangeResult that was read at revision.
func protoRange(b []byte, revision uint64, keysOnly bool) (*listPage, error) {
	p := &listPage{revision: revision, keysOnly: keysOnly}
	if err := p.take(b, 1); err != nil {
		return nil, err
	}
	for len(b) > 0 {
		field, number, _, rest, _ := protoField(b)
		b = rest
		switch field {
		case 2:
			p.count = number
		case 3:
			p.more = number != 0
		}
	}
	return p, nil
}
