// Command crosscheck type-checks Trivet for the supported platforms other than 64-bit Linux. That
// takes seconds, whereas compiling all dependencies for each would take minutes.
package main

import (
	"fmt"
	"log"
	"os"

	"golang.org/x/tools/go/packages"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: crosscheck REPOSITORY")
	}
	failed := false
	for _, target := range []struct{ os, arch, pkg string }{
		{"darwin", "arm64", "trivet/..."},
		{"windows", "amd64", "trivet/trivettest"},
		{"linux", "arm", "trivet/client"},
	} {
		fmt.Printf("%s on %s/%s\n", target.pkg, target.os, target.arch)
		loaded, err := packages.Load(&packages.Config{
			Mode:  packages.LoadAllSyntax,
			Tests: target.os == "darwin", // make test must work there
			Dir:   os.Args[1],
			Env:   append(os.Environ(), "CGO_ENABLED=0", "GOOS="+target.os, "GOARCH="+target.arch),
		}, target.pkg)
		if err != nil {
			log.Fatal(err)
		}
		failed = packages.PrintErrors(loaded) > 0 || failed
	}
	if failed {
		os.Exit(1)
	}
}
