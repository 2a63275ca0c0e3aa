// Package repeatedflag refuses a command line that repeats a flag with a single value. pflag would keep only the
// last value, so that "--prefix a --prefix b" would silently leave out a.
package repeatedflag

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// counted only counts, and leaves the error to Check, because shell completion parses a command line twice.
type counted struct {
	pflag.Value
	times int
}

// Set implements pflag.Value.
func (c *counted) Set(text string) error {
	c.times++
	return c.Value.Set(text)
}

// Track prepares the flags of a command and of its subcommands for Check.
func Track(cmd *cobra.Command) {
	for _, flags := range []*pflag.FlagSet{cmd.Flags(), cmd.PersistentFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			kind := f.Value.Type()
			if _, tracked := f.Value.(*counted); !tracked && kind != "bool" && !strings.HasSuffix(kind, "Slice") && !strings.HasSuffix(kind, "Array") {
				f.Value = &counted{Value: f.Value}
			}
		})
	}
	for _, sub := range cmd.Commands() {
		Track(sub)
	}
}

// Check returns an error if the parsed command line repeats a flag that takes one value.
func Check(cmd *cobra.Command) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if c, ok := f.Value.(*counted); ok && c.times > 1 {
			err = fmt.Errorf("--%s takes one value, but is given %d times", f.Name, c.times)
		}
	})
	return err
}
