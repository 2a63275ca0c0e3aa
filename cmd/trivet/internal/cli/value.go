package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"trivet/internal/units"
	"trivet/store"
)

// Value returns args[1], or standard input if that argument is missing or "-". It refuses empty input, because a
// command that fails before a pipe produces that.
func Value(cmd *cobra.Command, args []string) ([]byte, error) {
	if len(args) > 1 && args[1] != "-" {
		return []byte(args[1]), nil
	}
	// Enforce only the hard limit. The member's --max-value is usually lower, and the member reports a
	// violation itself.
	value, err := io.ReadAll(io.LimitReader(cmd.InOrStdin(), store.HardMaxValueBytes+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("reading standard input: %w", err)
	case len(value) == 0:
		return nil, Failf(ExitUsage, "standard input is empty, so nothing was written: check the command that provides it, or pass '' as the argument for an empty value")
	case len(value) > store.HardMaxValueBytes:
		return nil, Failf(ExitUsage, "too_large: the value on standard input is longer than %v", units.Size(store.HardMaxValueBytes))
	}
	return value, nil
}

// CheckDots refuses a flag's field such as profile.email. That looks like a nested field, but would be read as one
// top-level field with a dot in its name.
func CheckDots(flag, field string) error {
	if field = strings.TrimSpace(field); strings.HasPrefix(field, "/") || !strings.Contains(field, ".") {
		return nil
	}
	return Failf(ExitUsage, "--%s: %s is ambiguous: write /%s for a nested field, or /%[2]s for a name with a dot", flag, field, strings.ReplaceAll(field, ".", "/"))
}
