package envname

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestIsTypo(t *testing.T) {
	for _, word := range []string{"QOUTA", "QUOT", "QUOTAS", "QUITA", "UQOTA", "QUOTTA"} {
		require.True(t, isTypo(word, "QUOTA"), word)
	}
	for _, word := range []string{"", "Q", "QUORUM", "ATOUQ", "QUO", "QOTUA"} {
		require.False(t, isTypo(word, "QUOTA"), word)
	}
}
