package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStatusDescribesAHealthyQuorum(t *testing.T) {
	out, err := newFake(t, adminDir(t), 3).plugin("status")
	require.NoError(t, err)
	require.Contains(t, out, "(3 of 3 voters ready), and 1 more may fail.")
}
