package logstream

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/cespare/xxhash/v2"
)

// The stream:
//
//	0          8          12         20         28        29
//	+----------+----------+----------+----------+---------+----------+
//	| TRIVETLG | format   | seed     | first    | n       | cluster  | entries
//	+----------+----------+----------+----------+---------+----------+
//
// and each entry:
//
//	+---------+----------+----------+--------+-----------+-----------+
//	| size    | index    | time     | kind   | data      | checksum  |
//	+---------+----------+----------+--------+-----------+-----------+
//
// Numbers are little endian. size is a uvarint: the bytes from index to the end of data. index is a uint64,
// time the leader's clock as an int64 of milliseconds since 1970 (0 if unknown), and kind a byte: 0 for
// an Entry of trivet.proto, 1 for an internal Raft entry without data. checksum is the lower half of the xxhash64 of
// those bytes. format is 1, seed is the cluster's random seed, first is the index of the first entry, and
// cluster is the cluster's ID of n bytes.
//
// A stream may end after any entry. The reader then requests the next index.
const (
	magic = "TRIVETLG"
	// format is the current format version.
	format = 1

	headerBytes = len(magic) + 4 + 8 + 8 + 1
	// entryBytes is the size of an entry's fixed fields.
	entryBytes = 8 + 8 + 1
	sumBytes   = 4

	// MaxDataBytes is the maximum size of an entry's data. Members write much smaller entries.
	MaxDataBytes = 256 << 20
	// maxClusterBytes is the maximum length of a cluster ID.
	maxClusterBytes = 255
)

var (
	// ErrCorrupt is returned for input that is not a valid stream.
	ErrCorrupt = errors.New("the log stream is corrupt")
	// ErrVersion is returned for a stream with an unknown format version or entry kind.
	ErrVersion = errors.New("a newer version wrote the log stream")
)

// Header precedes the entries.
type Header struct {
	// Cluster is the cluster ID. Seed is the random seed of its state, which distinguishes clusters that were
	// bootstrapped with the same ID.
	Cluster string
	Seed    uint64
	// First is the index of the first entry, even if the stream has no entries.
	First uint64
}

// Kind is the type of an entry.
type Kind byte

const (
	// Command is an entry for the state machine: its data is a trivetpb.Entry.
	Command Kind = 0
	// Other is an internal Raft entry, such as a configuration change. Its data is omitted.
	Other Kind = 1
)

// Entry is an applied log entry.
type Entry struct {
	Index uint64
	// At is when the leader appended the entry, by its clock, in whole milliseconds; zero if unknown.
	At   time.Time
	Kind Kind
	Data []byte
}

// AppendHeader appends a stream header. It panics if the cluster ID is longer than 255 bytes.
func AppendHeader(b []byte, h Header) []byte {
	if len(h.Cluster) > maxClusterBytes {
		panic("logstream: cluster ID is too long")
	}
	b = append(b, magic...)
	b = binary.LittleEndian.AppendUint32(b, format)
	b = binary.LittleEndian.AppendUint64(b, h.Seed)
	b = binary.LittleEndian.AppendUint64(b, h.First)
	return append(append(b, byte(len(h.Cluster))), h.Cluster...)
}

// AppendEntry appends an entry.
func AppendEntry(b []byte, e Entry) []byte {
	b = binary.AppendUvarint(b, uint64(entryBytes+len(e.Data)))
	from := len(b)
	b = binary.LittleEndian.AppendUint64(b, e.Index)
	ms := int64(0)
	if !e.At.IsZero() {
		ms = e.At.UnixMilli()
	}
	b = binary.LittleEndian.AppendUint64(b, uint64(ms))
	b = append(b, byte(e.Kind))
	b = append(b, e.Data...)
	return binary.LittleEndian.AppendUint32(b, uint32(xxhash.Sum64(b[from:])))
}

// Reader reads a stream.
type Reader struct {
	header Header
	in     *bufio.Reader
	next   uint64
	buf    []byte
}

// NewReader reads the header. It returns ErrCorrupt, ErrVersion, io.ErrUnexpectedEOF for a truncated header, or an
// error from r.
func NewReader(r io.Reader) (*Reader, error) {
	in := bufio.NewReaderSize(r, 64<<10)
	var b [headerBytes]byte
	if _, err := io.ReadFull(in, b[:]); err != nil {
		return nil, noEOF(err)
	}
	if string(b[:len(magic)]) != magic {
		return nil, fmt.Errorf("%w: bad magic number", ErrCorrupt)
	}
	rest := b[len(magic):]
	if f := binary.LittleEndian.Uint32(rest); f != format {
		return nil, fmt.Errorf("%w: it has format %d, and this version supports %d", ErrVersion, f, format)
	}
	h := Header{Seed: binary.LittleEndian.Uint64(rest[4:]), First: binary.LittleEndian.Uint64(rest[12:])}
	cluster := make([]byte, rest[20])
	if _, err := io.ReadFull(in, cluster); err != nil {
		return nil, noEOF(err)
	}
	h.Cluster = string(cluster)
	return &Reader{header: h, in: in, next: h.First}, nil
}

// Header returns the stream's header.
func (r *Reader) Header() Header { return r.header }

// Next returns the next entry, whose data is valid until the following call. Indexes are consecutive. It returns io.EOF
// after the last entry, io.ErrUnexpectedEOF for a truncated entry, ErrCorrupt, ErrVersion, or a read error.
func (r *Reader) Next() (Entry, error) {
	// Every entry is longer than the longest varint. Buffering that much separates read errors from invalid lengths.
	if start, err := r.in.Peek(binary.MaxVarintLen64); len(start) == 0 {
		return Entry{}, err
	} else if err != nil {
		return Entry{}, noEOF(err)
	}
	size, err := binary.ReadUvarint(r.in)
	if err != nil || size < entryBytes || size > entryBytes+MaxDataBytes {
		return Entry{}, fmt.Errorf("%w: entry %d has an invalid length", ErrCorrupt, r.next)
	}
	if err := r.read(int(size) + sumBytes); err != nil {
		return Entry{}, noEOF(err)
	}
	body, sum := r.buf[:size], binary.LittleEndian.Uint32(r.buf[size:])
	e := Entry{Index: binary.LittleEndian.Uint64(body), Kind: Kind(body[16]), Data: body[entryBytes:]}
	if ms := int64(binary.LittleEndian.Uint64(body[8:])); ms != 0 {
		e.At = time.UnixMilli(ms)
	}
	switch {
	case uint32(xxhash.Sum64(body)) != sum:
		return Entry{}, fmt.Errorf("%w: entry %d does not match its checksum", ErrCorrupt, r.next)
	case e.Index != r.next:
		return Entry{}, fmt.Errorf("%w: got entry %d, expected %d", ErrCorrupt, e.Index, r.next)
	case e.Kind > Other:
		return Entry{}, fmt.Errorf("%w: entry %d has unknown kind %d", ErrVersion, e.Index, e.Kind)
	}
	r.next++
	return e, nil
}

// read reads n bytes into buf. The buffer grows as data arrives, because n is untrusted.
func (r *Reader) read(n int) error {
	const chunk = 1 << 20
	r.buf = r.buf[:0]
	for len(r.buf) < n {
		from := len(r.buf)
		upTo := min(n, from+chunk)
		if cap(r.buf) < upTo {
			r.buf = append(make([]byte, 0, max(upTo, min(n, 2*cap(r.buf)))), r.buf...)
		}
		r.buf = r.buf[:upTo]
		if _, err := io.ReadFull(r.in, r.buf[from:]); err != nil {
			return err
		}
	}
	return nil
}

// noEOF converts io.EOF to io.ErrUnexpectedEOF.
func noEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
