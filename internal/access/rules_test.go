package access

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"trivet/internal/trivetpb"
)

// short holds all names of up to two bytes from a small alphabet, for prefixes and range bounds. names holds
// longer ones, so that it includes every boundary at which a permission can change.
var short, names = namesOf(2, "\x00ab\xfe\xff"), namesOf(3, "\x00\x01abc\xfe\xff")

func namesOf(most int, bytes string) []string {
	all := []string{""}
	for from := 0; len(all[len(all)-1]) < most; {
		for end := len(all); from < end; from++ {
			for i := range len(bytes) {
				all = append(all, all[from]+bytes[i:i+1])
			}
		}
	}
	return all
}

func genRules(t *rapid.T) []*trivetpb.AccessRule {
	var list []*trivetpb.AccessRule
	seen := map[string]bool{}
	for range rapid.IntRange(0, 5).Draw(t, "rules") {
		prefix := rapid.SampledFrom(short).Draw(t, "prefix")
		if seen[prefix] {
			continue
		}
		seen[prefix] = true
		list = append(list, &trivetpb.AccessRule{Kind: Keys, Prefix: []byte(prefix), Right: Right(rapid.IntRange(0, 2).Draw(t, "right"))})
	}
	return list
}

// rightOf is the reference implementation: the longest matching prefix decides.
func rightOf(list []*trivetpb.AccessRule, name string) (right Right) {
	longest := -1
	for _, r := range list {
		if strings.HasPrefix(name, string(r.Prefix)) && len(r.Prefix) > longest {
			longest, right = len(r.Prefix), r.Right
		}
	}
	return right
}

// A range's permission is the minimum over its names. The test checks more names than the rules can
// distinguish.
func TestRangePermissionIsTheMinimumOverItsKeys(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		list := genRules(t)
		rs := rulesOf(list, Keys)
		for _, name := range names {
			require.Equal(t, rightOf(list, name), rs.of([]byte(name)), "%q", name)
		}
		start, end := rapid.SampledFrom(short).Draw(t, "start"), rapid.SampledFrom(short).Draw(t, "end")
		if end != "" && end <= start {
			return // the range is empty
		}
		least := Write
		for _, name := range names {
			if name >= start && (end == "" || name < end) {
				least = min(least, rightOf(list, name))
			}
		}
		require.Equal(t, least, rs.over([]byte(start), []byte(end)), "from %q to %q", start, end)
	})
}

// The end of a prefix is computed from its bytes, which need not be UTF-8.
func TestRangePermissionHandlesNonUTF8Prefixes(t *testing.T) {
	rs := rulesOf([]*trivetpb.AccessRule{
		{Kind: Keys, Prefix: []byte("a"), Right: Read},
		{Kind: Keys, Prefix: []byte("a\xfe"), Right: Write},
	}, Keys)
	require.Equal(t, Read, rs.over([]byte("a\xfe"), []byte("b")))
	require.Equal(t, Write, rs.over([]byte("a\xfe"), []byte("a\xff")))
}

func TestTokenSecretsRoundTripAndMalformedOnesAreRejected(t *testing.T) {
	text, hash := Secret([32]byte{1, 2, 3})
	require.True(t, IsSecret(text))
	require.Len(t, text, len("tv1.")+16+1+43)
	id, got, err := ParseSecret(text)
	require.NoError(t, err)
	require.Equal(t, hash, got)
	require.Equal(t, IDOf(hash[:]), id)
	require.Equal(t, text[4:20], FormatID(id))
	again, err := ParseID(FormatID(id))
	require.NoError(t, err)
	require.Equal(t, id, again)

	other := New(&trivetpb.APIToken{Id: id, Hash: bytes.Clone(hash[:])})
	require.True(t, other.Is(hash))
	wrong := hash
	wrong[31]++
	require.False(t, other.Is(wrong))

	for _, bad := range []string{
		"", "tv1.", "tv2" + text[3:], text[:len(text)-1], text + "A", " " + text, strings.ToUpper(text),
		"tv1.0000000000000001" + text[20:], strings.Replace(text, ".", "", 2), text[:len(text)-1] + "!",
	} {
		_, _, err := ParseSecret(bad)
		require.ErrorIs(t, err, ErrMalformed, "%q", bad)
		require.NotContains(t, err.Error(), text[21:30])
	}
	for _, bad := range []string{"", "0", "0000000000000000", "+000000000000001", "00000000000000001"} {
		_, err := ParseID(bad)
		require.Error(t, err, "%q", bad)
	}
}
