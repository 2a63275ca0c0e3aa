package backup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Existing archives depend on these names.
func TestArchiveObjectNamesDoNotChange(t *testing.T) {
	at := time.Date(2026, 12, 24, 15, 4, 5, 6_000_000, time.UTC)
	for name, object := range map[string]interface{ name() string }{
		"full/0000000000000012-0000000000000034-20261224T150405.006Z.snapshot":                    Full{Index: 12, Revision: 34, At: at},
		"log/0000000000000034-0000000000000012-20261224T150405.006Z-0123456789abcdef.zst.age":     Log{First: 12, Last: 34, At: at, Sum: "0123456789abcdef", Encrypted: true},
		"checks/0000000000000012-0000000000000034-20261224T150405.006Z-0000000000000005.verified": Check{Index: 12, Revision: 34, At: at, Base: 5},
		"checks/0000000000000012-0000000000000034-20261224T150405.006Z-0000000000000012.failed":   Check{Index: 12, Revision: 34, At: at, Base: 12, Failed: true},
		"full/0000000000000012-9007199254740992-20261224T150405.006Z.snapshot":                    Full{Index: 12, Revision: 1 << 53, At: at},
		"anchors/0000000000000012-20261224T150405.006Z":                                           anchor{12, at},
		"c-0000000f.2-gap":       generation{"c-0000000f", 2, causeGap},
		"c-0000000f.10-rollback": generation{"c-0000000f", 10, causeRollback},
	} {
		require.Equal(t, name, object.name())
	}
	require.Equal(t, "a_b-0000000f", archiveName("a/b", 15))
}

// Every name that parses round-trips.
func FuzzNames(f *testing.F) {
	f.Add("full/0000000000000012-0000000000000034-20261224T150405.006Z.snapshot")
	f.Add("log/0000000000000034-0000000000000012-20261224T150405.006Z-0123456789abcdef.zst.age")
	f.Add("checks/0000000000000012-0000000000000034-20261224T150405.006Z-0000000000000005.failed")
	f.Fuzz(func(t *testing.T, name string) {
		if o, ok := parseFull(name); ok {
			require.Equal(t, name, o.name())
		}
		if o, ok := parseLog(name); ok {
			require.Equal(t, name, o.name())
		}
		if o, ok := parseCheck(name); ok {
			require.Equal(t, name, o.name())
		}
	})
}
