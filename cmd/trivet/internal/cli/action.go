package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// Action returns the RunE function for f. It passes f's error through [WithStatus], with status as the default
// exit status. Errors that occur before f come from the parsing of the command line, and are usage errors.
func Action(status int, f func(cmd *cobra.Command, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return WithStatus(status, f(cmd, args))
	}
}

// Takes accepts between least and most arguments, inclusive.
func Takes(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return fmt.Errorf("an argument is missing: %s", cmd.UseLine())
		case len(args) > most && cmd.HasAvailableSubCommands():
			return unknownCommand(cmd, args[most])
		case len(args) > most:
			return fmt.Errorf("unexpected argument %q: %s", args[most], cmd.UseLine())
		}
		return nil
	}
}

// TakesNames is like Takes but rejects empty arguments, which usually come from unset variables.
func TakesNames(least, most int) cobra.PositionalArgs {
	return cobra.MatchAll(Takes(least, most), func(cmd *cobra.Command, args []string) error {
		if slices.Contains(args, "") {
			return fmt.Errorf("an argument is empty: %s", cmd.UseLine())
		}
		return nil
	})
}

// unknownCommand returns the error for an unknown subcommand, with a suggestion if one is similar.
func unknownCommand(cmd *cobra.Command, word string) error {
	var names []string
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			names = append(names, c.Name())
		}
	}
	meant := ""
	if near := cmd.SuggestionsFor(word); len(near) > 0 {
		meant = fmt.Sprintf("; did you mean %q?", near[0])
	}
	return fmt.Errorf("unknown command %q: %s has %s%s", word, cmd.CommandPath(), strings.Join(names, ", "), meant)
}

// TakesCommand accepts one argument followed by "--" and a command line.
func TakesCommand(cmd *cobra.Command, args []string) error {
	switch dash := cmd.ArgsLenAtDash(); {
	case len(args) == 0, dash == 0:
		return fmt.Errorf("an argument is missing: %s", cmd.UseLine())
	case dash < 0 || dash == len(args):
		return fmt.Errorf(`missing command after "--": %s`, cmd.UseLine())
	case dash > 1:
		return fmt.Errorf("unexpected argument %q: %s", args[1], cmd.UseLine())
	}
	return nil
}
