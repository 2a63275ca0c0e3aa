package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// Choice is the value of a flag that takes one of a few names.
type Choice struct {
	Value string
	names []string
}

func (c *Choice) String() string { return c.Value }

// Set implements pflag.Value.
func (c *Choice) Set(text string) error {
	i := slices.IndexFunc(c.names, func(name string) bool { return strings.EqualFold(name, text) })
	if i < 0 {
		return fmt.Errorf("must be one of %s", strings.Join(c.names, ", "))
	}
	c.Value = c.names[i]
	return nil
}

// Type implements pflag.Value.
func (c *Choice) Type() string { return "name" }

// ChoiceFlag adds a flag that takes one of the names. The first one is the default. Shells can
// complete the names.
func ChoiceFlag(cmd *cobra.Command, name, usage string, names ...string) *Choice {
	c := &Choice{Value: names[0], names: names}
	cmd.Flags().Var(c, name, usage+": "+strings.Join(names, ", "))
	// This cannot fail for a flag that was just added.
	_ = cmd.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(names, cobra.ShellCompDirectiveNoFileComp))
	return c
}
