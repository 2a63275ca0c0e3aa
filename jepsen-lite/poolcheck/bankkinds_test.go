package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheGuideLinksToTheCachingServiceThatTheStoryRuns(t *testing.T) {
	guide, err := os.ReadFile("../../docs/pool-routing.md")
	require.NoError(t, err)
	require.Contains(t, string(guide), "](../"+cachingProgram+")")
}
