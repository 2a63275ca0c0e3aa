package codeblock

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBlockThatWouldBeOverlookedIsAnError(t *testing.T) {
	path := filepath.Join(t.TempDir(), "page.md")
	for _, page := range []string{"~~~sh\nls\n~~~\n", "> ```sh\n> ls\n> ```\n", "1. ```sh\n   ls\n   ```\n"} {
		require.NoError(t, os.WriteFile(path, []byte(page), 0o600))
		_, err := Read(path)
		require.ErrorContains(t, err, "page.md:1: no check reads this code block", page)
	}
}
