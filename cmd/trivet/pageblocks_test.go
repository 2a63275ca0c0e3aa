package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// pageBlock is a fenced code block.
type pageBlock struct {
	line     int // the block's first line in the page
	language string
	text     string
}

var fences = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")

// blocksOf returns a page's code blocks in order, skipping plain text.
func blocksOf(t *testing.T, file string) (blocks []pageBlock) {
	page, err := os.ReadFile(file)
	require.NoError(t, err)
	for _, at := range fences.FindAllSubmatchIndex(page, -1) {
		if language := string(page[at[2]:at[3]]); language != "" && language != "text" {
			blocks = append(blocks, pageBlock{1 + strings.Count(string(page[:at[4]]), "\n"), language, string(page[at[4]:at[5]])})
		}
	}
	return blocks
}

// withoutComment strips a command's trailing comment.
func withoutComment(line string) string {
	command, _, _ := strings.Cut(line, " #")
	return strings.TrimSpace(command)
}

// prompted is a command in a console block, with its documented output.
type prompted struct{ command, output string }

func (b pageBlock) prompts() (list []prompted) {
	for _, part := range strings.Split("\n"+b.text, "\n$ ")[1:] {
		command, output, _ := strings.Cut(part, "\n")
		list = append(list, prompted{command, output})
	}
	return list
}

// pagePorts are the ports that the pages use. Tests substitute others, to avoid conflicts with each other and
// with a developer's cluster.
var pagePorts = []string{
	"7071", "7072", "7073", "7074", "8080", "8081", "8082", "9001", "9002", "9003", "9004",
	"7171", "7172", "7173", "7174", "2379", "2380", "2381",
}

var (
	pagePort    = regexp.MustCompile(`\b(` + strings.Join(pagePorts, "|") + `)\b`)
	pageAddress = regexp.MustCompile(`\b10\.0\.0\.(\d)\b`)
)

// moved rewrites a page's text to use the test's ports and the local host.
func moved(text string, ports int) string {
	text = pagePort.ReplaceAllStringFunc(text, func(port string) string {
		return strconv.Itoa(ports + slices.Index(pagePorts, port))
	})
	return pageAddress.ReplaceAllString(text, "127.0.0.$1")
}

// varying matches output that differs between runs.
var varying = []struct {
	what *regexp.Regexp
	as   string
}{
	{regexp.MustCompile(`\s+`), " "}, // the columns of a table
	{regexp.MustCompile(`"(lease|session|token)":\d+`), `"$1":N`},
	{regexp.MustCompile(`\b(leader|follower) ok \d+ \d+\b`), "ROLE ok TERM APPLIED"}, // depends on the election
	{regexp.MustCompile(`\b\d+\.\d+ ?m?s\b`), "AGE"},
}

// expected converts documented output to a regular expression, in which … matches anything.
func expected(text string) string {
	return strings.ReplaceAll(regexp.QuoteMeta(constant(text)), "…", ".*?")
}

func constant(text string) string {
	for _, v := range varying {
		text = v.what.ReplaceAllString(text, v.as)
	}
	return strings.TrimSpace(text)
}

// comes reports whether the whole output matches the documented one.
func comes(output, page string) bool {
	return regexp.MustCompile("^" + expected(page) + "$").MatchString(constant(output))
}

// commented matches an expected JSON response in an example's comment, optionally after its status.
var commented = regexp.MustCompile(`(?m)# (?:\d{3} )?(\{.*\})`)

// requireResponses requires that the responses contain what an example's comments show, in order.
func requireResponses(t *testing.T, text, responses string) {
	rest := constant(responses)
	for _, comment := range commented.FindAllStringSubmatch(text, -1) {
		at := regexp.MustCompile(expected(comment[1])).FindStringIndex(rest)
		require.NotNil(t, at, fmt.Sprintf("nothing answers %s; there is\n%s", comment[1], responses))
		rest = rest[at[1]:]
	}
}
