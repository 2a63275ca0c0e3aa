package main

import (
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
)

// number is the release that this source is, or will become. docs/design/compatibility.md lists all of them.
const number = "0.12"

// release overrides the version, if it is set by -ldflags "-X main.release=v1.2.3".
var release string

// version returns the version of the program.
func version() string {
	if release != "" {
		return release
	}
	var module debug.Module
	if info, ok := debug.ReadBuildInfo(); ok {
		if module = info.Main; module.Replace != nil { // built as a dependency with a replace directive
			module = *module.Replace
		}
	}
	return versionOf(module.Version)
}

// untagged matches the time and commit in the pseudo-version that Go gives a commit without a tag.
var untagged = regexp.MustCompile(`[-.](\d{14}-[0-9a-f]{12}(\+dirty)?)$`)

// versionOf returns the program's version for a module version. A pseudo-version that precedes the current
// release number becomes a prerelease of that number, so that package managers order it by its commit time, and
// before the release's tag.
func versionOf(module string) string {
	v := "v" + number + ".0"
	if m := untagged.FindStringSubmatch(module); m != nil && slices.Compare(majorMinor(module), majorMinor(v)) < 0 {
		return v + "-" + m[1]
	}
	if strings.HasPrefix(module, "v") {
		return module
	}
	return v
}

func majorMinor(version string) []int {
	n := make([]int, 2)
	_, _ = fmt.Sscanf(version, "v%d.%d", &n[0], &n[1]) // a missing number is 0
	return n
}

func newVersion() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the version of this binary",
		Long:    "Print the version of this binary, and the Go release and platform of its build.",
		Example: "  trivet version",
		Args:    cli.Takes(0, 0),
		RunE: cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "trivet %s %s %s/%s\n", version(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
			return err
		}),
	}
}
