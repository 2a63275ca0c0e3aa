// Command mutants writes a build overlay that adds deliberate bugs to Trivet, to show that the
// tests catch them. Run it from the root of the repository:
//
//	go run ./tools/mutants DIR
//	TRIVET_MUTANT=read-local go test -overlay DIR/overlay.json ./raftnode
//
// The bugs are in the patches directory (see patch.go for the format). Each is guarded by
// mutant.On, so one build serves all of them. `make mutants` runs each against its tests.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: go run ./tools/mutants DIR")
	}
	if err := writeOverlay(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func writeOverlay(dir string) error {
	sources, err := patchedSources(os.DirFS("."))
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	replace := map[string]string{}
	for file, source := range sources {
		replace[file] = filepath.Join(dir, fmt.Sprintf("%d-%s.txt", len(replace), filepath.Base(file)))
		if err := os.WriteFile(replace[file], []byte(source), 0o644); err != nil {
			return err
		}
	}
	overlay, err := json.Marshal(struct{ Replace map[string]string }{replace})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "overlay.json"), overlay, 0o644)
}
