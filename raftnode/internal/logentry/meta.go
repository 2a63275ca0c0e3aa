package logentry

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// Meta is the metadata of a log entry, stored in raft.Log.Extensions:
//
//	0      1             5              13             21             29
//	+------+------+------+------+-------+------+-------+------+-------+
//	| vsn  | CRC-32C     | term         | proposer     | seq          |
//	+------+-------------+--------------+--------------+--------------+
//
// Numbers are big endian. The CRC covers the following fields and then raft.Log.Data.
//
// term is the term that the proposer led when it made the entry. The log store
// refuses an entry whose raft.Log.Term differs (the fence): hashicorp/raft can
// stamp an entry with a term that its leader loop never won (its issue 695).
//
// proposer and seq identify the waiting batch. proposer is chosen randomly at startup. Both are 0
// for entries that raft creates.
type Meta struct {
	Term, Proposer, Seq uint64
}

const (
	metaVersion = 1
	MetaBytes   = 29
)

// Castagnoli is the CRC-32C table. The polynomial has hardware support on amd64 and arm64.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)

var (
	ErrNoMeta   = errors.New("carries no checksum")
	ErrVersion  = errors.New("has an unsupported format, written by a newer version")
	ErrChecksum = errors.New("does not match its checksum")
)

// Encode returns the raft.Log.Extensions for an entry with the given data.
func (m Meta) Encode(data []byte) []byte {
	b := make([]byte, MetaBytes)
	b[0] = metaVersion
	binary.BigEndian.PutUint64(b[5:], m.Term)
	binary.BigEndian.PutUint64(b[13:], m.Proposer)
	binary.BigEndian.PutUint64(b[21:], m.Seq)
	crc := crc32.Update(crc32.Checksum(b[5:], Castagnoli), Castagnoli, data)
	binary.BigEndian.PutUint32(b[1:], crc)
	return b
}

// Decode parses an entry's metadata and verifies its checksum.
func Decode(l *raft.Log) (Meta, error) {
	b := l.Extensions
	switch {
	case len(b) == 0:
		return Meta{}, ErrNoMeta
	case b[0] != metaVersion:
		return Meta{}, fmt.Errorf("%w (format %d; this version supports %d)", ErrVersion, b[0], metaVersion)
	case len(b) != MetaBytes:
		return Meta{}, ErrChecksum
	}
	crc := crc32.Update(crc32.Checksum(b[5:], Castagnoli), Castagnoli, l.Data)
	if crc != binary.BigEndian.Uint32(b[1:]) {
		return Meta{}, ErrChecksum
	}
	return Meta{
		Term:     binary.BigEndian.Uint64(b[5:]),
		Proposer: binary.BigEndian.Uint64(b[13:]),
		Seq:      binary.BigEndian.Uint64(b[21:]),
	}, nil
}
