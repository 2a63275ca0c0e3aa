package main

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/trivettest"
)

func TestTxnIsAppliedOnceAfterALostResponse(t *testing.T) {
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	lost := cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.To("POST /v1/txn"))
	var stderr strings.Builder
	document := strings.NewReader(`{"then":[{"op":"add","key":"n","delta":1}]}`)
	status := run(t.Context(), []string{"txn", "--timeout", "30s", "--endpoints", cluster.Endpoints()[0]}, document, io.Discard, &stderr)
	require.Zero(t, status, stderr.String())
	<-lost
	item, err := cluster.Client().Get(t.Context(), "n")
	require.NoError(t, err)
	require.Equal(t, "1", string(item.Value))
}
