package connect

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
)

// guardFlag holds the values of --guard: the locks that must be held for a write to be applied.
type guardFlag struct {
	texts []string
}

func AddGuardFlag(cmd *cobra.Command) *guardFlag {
	f := &guardFlag{}
	cmd.Flags().StringArrayVar(&f.texts, "guard", nil, "write only while a lock is held with a fencing token, given as NAME=TOKEN")
	return f
}

// Options returns an option for each guard. The token follows the last "=", because a name may
// contain one.
func (f *guardFlag) Options() ([]client.GuardOption, error) {
	var options []client.GuardOption
	for _, text := range f.texts {
		at := strings.LastIndexByte(text, '=')
		token, err := strconv.ParseUint(text[at+1:], 10, 64)
		if at < 1 || err != nil || token == 0 {
			return nil, cli.Failf(cli.ExitUsage, "--guard: %q is not NAME=TOKEN such as jobs/nightly=42", text)
		}
		options = append(options, client.WithGuard(text[:at], token))
	}
	return options, nil
}
