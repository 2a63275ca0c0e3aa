// Package manual tells users where to find a page of the manual, which tools/scripts/package-files installs.
package manual

import (
	"os"
	"path/filepath"
)

// Page returns the location of a page of docs, such as "sizing.md", for use in a message.
func Page(name string) string {
	program, _ := os.Executable()
	return locate(program, name)
}

func locate(program, name string) string {
	prefix := filepath.Dir(filepath.Dir(program))
	for _, dir := range []string{"share/doc/trivet/docs", "docs"} { // the second is for bin/trivet in a checkout
		path := filepath.Join(prefix, dir, name)
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return "docs/" + name + " in Trivet's source"
}
