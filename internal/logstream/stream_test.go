package logstream

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"
)

const golden = "5452495645544c4701000000070000000000000009000000000000000163" +
	"140900000000000000d20400000000000000616263"

func example() []byte {
	b := AppendHeader(nil, Header{Cluster: "c", Seed: 7, First: 9})
	b = AppendEntry(b, Entry{Index: 9, At: time.UnixMilli(1234), Data: []byte("abc")})
	return AppendEntry(b, Entry{Index: 10, Kind: Other})
}

// The format must never change, because backups store it.
func TestStreamEncodingMatchesTheGoldenBytes(t *testing.T) {
	b := example()
	require.Equal(t, golden, hex.EncodeToString(b)[:len(golden)])
}

func readAll(b []byte) (Header, []Entry, error) {
	r, err := NewReader(bytes.NewReader(b))
	if err != nil {
		return Header{}, nil, err
	}
	var entries []Entry
	for {
		e, err := r.Next()
		if err == io.EOF {
			return r.Header(), entries, nil
		} else if err != nil {
			return r.Header(), entries, err
		}
		e.Data = append([]byte{}, e.Data...)
		entries = append(entries, e)
	}
}

func TestStreamsAreReadAsTheyWereWritten(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	h := Header{Cluster: "cluster", Seed: random.Uint64(), First: 1 << 40}
	b := AppendHeader(nil, h)
	var written []Entry
	ends := map[int]bool{len(b): true}
	for i := range 50 {
		e := Entry{Index: h.First + uint64(i), Kind: Kind(random.IntN(2)), Data: make([]byte, random.IntN(300))}
		if i == 20 {
			e.Data = make([]byte, 3<<20+1)
		}
		for j := range e.Data {
			e.Data[j] = byte(random.Uint32())
		}
		if random.IntN(4) > 0 {
			e.At = time.UnixMilli(random.Int64N(1 << 41))
		}
		written = append(written, e)
		b = AppendEntry(b, e)
		ends[len(b)] = true
	}
	got, entries, err := readAll(b)
	require.NoError(t, err)
	require.Equal(t, h, got)
	require.Equal(t, written, entries)

	// A stream that is truncated within an entry is an error, and one that ends between two entries is valid.
	for range 200 {
		n := random.IntN(len(b))
		if n > 8<<10 && random.IntN(4) > 0 {
			n %= 8 << 10
		}
		_, whole, err := readAll(b[:n])
		for i, e := range whole {
			require.Equal(t, written[i], e)
		}
		if ends[n] {
			require.NoError(t, err)
		} else {
			require.ErrorIs(t, err, io.ErrUnexpectedEOF)
		}
	}
}

func TestReadErrorsAreNotReportedAsCorruption(t *testing.T) {
	b := AppendEntry(example(), Entry{Index: 11, Data: make([]byte, 200)}) // its length takes two bytes
	failure := errors.New("connection reset")
	for n := range len(b) {
		r, err := NewReader(io.MultiReader(bytes.NewReader(b[:n]), iotest.ErrReader(failure)))
		for err == nil {
			_, err = r.Next()
		}
		require.ErrorIs(t, err, failure, "after %d bytes", n)
	}
}

// Every changed byte is detected, except in the header's numbers, which the caller checks.
func TestCorruptStreamsAreDetected(t *testing.T) {
	good := example()
	for i := range good {
		for bit := range 8 {
			b := bytes.Clone(good)
			b[i] ^= 1 << bit
			h, _, err := readAll(b)
			if err == nil {
				require.NotEqual(t, Header{Cluster: "c", Seed: 7, First: 9}, h, "byte %d", i)
			}
		}
	}
}

func FuzzReader(f *testing.F) {
	f.Add(example())
	f.Add([]byte(magic))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, entries, err := readAll(b)
		if err != nil {
			return
		}
		again := AppendHeader(nil, h)
		for _, e := range entries {
			again = AppendEntry(again, e)
		}
		_, same, err := readAll(again)
		require.NoError(t, err)
		require.Equal(t, entries, same)
	})
}
