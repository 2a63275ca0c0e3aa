package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheGuideShowsTheCachingServiceThatTheStoryRuns(t *testing.T) {
	program, err := os.ReadFile("../../" + cachingProgram)
	require.NoError(t, err)
	guide, err := os.ReadFile("../../docs/pool-routing.md")
	require.NoError(t, err)
	require.Contains(t, string(guide), "```js\n"+string(program)+"```\n")
}
