package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"trivet/cmd/trivet/internal/logqueue"
)

// IsTerminal reports whether the file is a terminal.
func IsTerminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }

// TerminalOf returns the terminal behind a stream, nil if there is none.
func TerminalOf(stream any) *os.File {
	if w, ok := stream.(io.Writer); ok {
		stream = logqueue.Unwrap(w)
	}
	if f, ok := stream.(*os.File); ok && IsTerminal(f) {
		return f
	}
	return nil
}

// Ask prompts for confirmation, and returns nil if the user confirms. The parameters no and unasked are error
// messages: no is used if the user declines, and unasked if standard input is not a terminal.
func Ask(cmd *cobra.Command, question, unasked, no string) error {
	if !CanAsk(cmd) {
		return Failf(ExitUsage, "%s", unasked)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%s [y/N] ", question)
	line, err := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	switch strings.ToLower(strings.TrimSpace(line)) {
	case "y", "yes":
		return nil
	}
	return Failf(ExitNo, "%s", no)
}

// CanAsk reports whether a terminal is available for prompts.
func CanAsk(cmd *cobra.Command) bool {
	in, ok := cmd.InOrStdin().(*os.File)
	return ok && IsTerminal(in)
}
