// Package codeblock finds the code blocks of the manual's pages, for the checks that run them. No program imports it.
package codeblock

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

// Block is a fenced code block.
type Block struct {
	Line     int    // the number of its first line of code
	Language string // empty if the fence names none
	Text     string // without the fence's indentation
}

// IsShell reports whether the block's language is that of a shell.
func (b Block) IsShell() bool {
	return slices.Contains([]string{"sh", "bash", "zsh", "shell", "console"}, b.Language)
}

// otherFence matches a fence of tildes, and one that follows the marker of a quotation or a list.
var otherFence = regexp.MustCompile("^[ \t>*+0-9.)-]*(```|~~~)")

// Read returns the code blocks of a Markdown file in order, including those in lists.
func Read(path string) (blocks []Block, err error) {
	page, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var open *Block
	var indent string
	for i, line := range slices.Collect(strings.Lines(string(page))) {
		before, language, _ := strings.Cut(line, "```")
		switch isFence := strings.HasPrefix(strings.TrimSpace(line), "```"); {
		case isFence && open == nil:
			open, indent = &Block{Line: i + 2, Language: strings.TrimSpace(language)}, before
		case isFence:
			blocks, open = append(blocks, *open), nil
		case open != nil:
			open.Text += strings.TrimPrefix(line, indent)
		case otherFence.MatchString(line):
			return nil, fmt.Errorf("%s:%d: no check reads this code block: begin its line with three backticks", path, i+1)
		}
	}
	if open != nil {
		return nil, fmt.Errorf("%s:%d: the code block does not end", path, open.Line)
	}
	return blocks, nil
}
