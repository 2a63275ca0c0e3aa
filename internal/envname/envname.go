// Package envname detects environment variables whose names are mistyped.
package envname

import (
	"fmt"
	"os"
	"strings"
)

// Prefix begins the name of each of Trivet's environment variables.
const Prefix = "TRIVET_"

// Check returns an error if a wanted variable is unset, but env has one whose name nearly matches it and is not known.
// env has the form of os.Environ.
func Check(env []string, known map[string]bool, wanted ...string) error {
	for _, v := range env {
		name, value, _ := strings.Cut(v, "=")
		plain := strings.ToUpper(strings.ReplaceAll(strings.Trim(name, "\ufeff \t"), "-", "_"))
		if value == "" || known[name] || !strings.HasPrefix(plain, Prefix) {
			continue
		}
		for _, meant := range wanted {
			near := plain == meant || !known[plain] && len(plain) >= len(Prefix)+4 && isTypo(plain, meant)
			if near && os.Getenv(meant) == "" {
				return fmt.Errorf("unknown environment variable %+q: did you mean %s? Correct its name, or unset it", name, meant)
			}
		}
	}
	return nil
}

// isTypo reports whether two words differ by at most one insertion, deletion, substitution or transposition of
// adjacent letters.
func isTypo(a, b string) bool {
	if len(a) > len(b) {
		a, b = b, a
	}
	if len(b)-len(a) > 1 {
		return false
	}
	i := 0
	for i < len(a) && a[i] == b[i] {
		i++
	}
	if len(a) < len(b) {
		return a[i:] == b[i+1:]
	}
	return i == len(a) || a[i+1:] == b[i+1:] ||
		i+1 < len(a) && a[i] == b[i+1] && a[i+1] == b[i] && a[i+2:] == b[i+2:]
}
