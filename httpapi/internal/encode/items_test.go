package encode

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// The parts of an item are those of the store, whatever its bytes are.
func TestItemIsEncodedAsJSONWithOrWithoutItsValue(t *testing.T) {
	it := store.Item{Key: "k\x7f\u2028", Value: []byte{0, '\\', '/'}, CreateRevision: 1, ModRevision: 2, Version: 3, Lease: 4}
	require.Equal(t, `{"key":"k`+"\x7f\u2028"+`","value":"\u0000\\/","create_revision":1,"mod_revision":2,"version":3,"lease":4}`, string(appendItem(nil, it, TextValues)))
	require.Equal(t, string(appendItem(nil, it, TextValues)), string(appendProtoItem(nil, it.Proto(), TextValues)))
	keyOnly := `{"key":"k` + "\x7f\u2028" + `","create_revision":1,"mod_revision":2,"version":3,"lease":4`
	require.Equal(t, keyOnly+`,"size":3}`, string(appendItem(nil, it, noValues)))
	require.Equal(t, keyOnly+`}`, string(appendProtoItem(nil, it.Proto(), noValues)))
}

func appendProtoItem(b []byte, it *trivetpb.Item, form ValueForm) []byte {
	w := Writer{Buf: &Buffer{B: b}, Out: unlimited{}}
	w.appendProtoItem("", it, form)
	return w.Buf.B
}

// unlimited is an output that has room for everything, and sends nothing.
type unlimited struct{ Output }

func (unlimited) Spare(int) bool { return true }

// collector is a spiller that sends everything at once, and remembers the largest piece.
type collector struct {
	sent    []byte
	largest int
}

func (c *collector) Spill(b []byte) []byte {
	c.sent, c.largest = append(c.sent, b...), max(c.largest, len(b))
	return b[:0]
}

func TestStreamedAndBufferedItemEncodingsAreIdentical(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		alphabet := [][]string{{"a", "é", "😀", `\"`, " "}, {"a", "\x00", "\n", "\t", `"`}, {"\x01"}, {"a", "\xff"}}[random.IntN(4)]
		var text strings.Builder
		for range random.IntN(3 * ValuePieceBytes) {
			text.WriteString(alphabet[random.IntN(len(alphabet))])
		}
		for _, value := range []string{text.String(), "[\r\n\"" + text.String() + "\"\n]", ""} {
			it := store.Item{Key: "k", Value: []byte(value), CreateRevision: 2, ModRevision: 3, Version: 4}
			require.Len(t, bytes.Replace(strictjson.AppendBytes(nil, "", value), []byte(`"64"`), []byte(`""`), 1), len(`"":""`)+strictjson.EncodedLen(value))
			for _, form := range []ValueForm{TextValues, JSONValues} {
				var out collector
				out.Spill(append(streamItemFields([]byte{'{'}, &it, form, &out), '}'))
				require.Equal(t, string(appendItem(nil, it, form)), string(out.sent))
				require.LessOrEqual(t, out.largest, PieceBytes)
			}
			var out collector
			out.Spill(streamItemField(nil, frameItems, &it, &out))
			require.Equal(t, appendItemField(nil, frameItems, &it, false), out.sent)
		}
	}
}
