package blackbox

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/client"
)

// relational has the methods that every target of a comparison shares.
type relational[V any] interface {
	Equal(V) client.Compare
	NotEqual(V) client.Compare
	Less(V) client.Compare
	LessOrEqual(V) client.Compare
	Greater(V) client.Compare
	GreaterOrEqual(V) client.Compare
}

// requireRelations compares a target with three operands, which are below, equal to and above it.
func requireRelations[V any](t *testing.T, c *client.Client, target relational[V], operands [3]V) {
	t.Helper()
	for i, operand := range operands {
		order := cmp.Compare(1, i)
		for name, test := range map[string]struct {
			compare client.Compare
			want    bool
		}{
			"==": {target.Equal(operand), order == 0},
			"!=": {target.NotEqual(operand), order != 0},
			"<":  {target.Less(operand), order < 0},
			"<=": {target.LessOrEqual(operand), order <= 0},
			">":  {target.Greater(operand), order > 0},
			">=": {target.GreaterOrEqual(operand), order >= 0},
		} {
			result, err := c.Txn().If(test.compare).Commit(within(t))
			require.NoError(t, err)
			require.Equal(t, test.want, result.Succeeded, "%+v %s %v", target, name, operand)
		}
	}
}

func TestEveryRelationHoldsForEveryKindOfTarget(t *testing.T) {
	c := open(t, client.Config{Endpoints: endpoints(t)})
	_, err := c.Put(within(t), "compared/1", []byte(`{"n":5}`))
	require.NoError(t, err)

	versions, values := [3]uint64{0, 1, 2}, [3][]byte{[]byte(`{"n":4}`), []byte(`{"n":5}`), []byte(`{"n":6}`)}
	requireRelations(t, c, client.VersionOf("compared/1"), versions)
	requireRelations(t, c, client.VersionOf("compared/").OfPrefix(), versions)
	requireRelations(t, c, client.ValueOf("compared/1"), values)
	requireRelations(t, c, client.ValueOf("compared/").OfPrefix(), values)
	requireRelations(t, c, client.FieldOf("compared/1", "/n"), [3]any{4, 5, 10})
}
