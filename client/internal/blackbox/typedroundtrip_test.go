package blackbox

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"maps"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// fieldEdit is a member that a document may have, and a change of only that member.
type fieldEdit[T any] struct {
	name, stored string
	edit         func(*T)
	// want is the member after the edit, and wantNew the same if it was missing or null.
	want, wantNew string
}

// checkUpdates applies random edits to documents whose members are randomly present, null or missing.
func checkUpdates[T any](t *testing.T, c *client.Client, fields []fieldEdit[T]) {
	r, view := rand.New(rand.NewPCG(1, 2)), client.JSON[T](c, "")
	for range 60 {
		stored := map[string]json.RawMessage{"unknown": []byte("1.50")}
		want := maps.Clone(stored)
		var edits []func(*T)
		for _, f := range fields {
			after := f.wantNew
			switch r.IntN(3) {
			case 0:
				stored[f.name], want[f.name], after = []byte(f.stored), []byte(f.stored), f.want
			case 1:
				stored[f.name], want[f.name] = []byte("null"), []byte("null")
			}
			if r.IntN(2) == 0 {
				edits, want[f.name] = append(edits, f.edit), []byte(after)
			}
		}
		encode := func(v any) string {
			text, err := json.Marshal(v)
			require.NoError(t, err)
			return string(text)
		}
		mustPut(t, c, "doc", encode(stored))
		updated, err := view.Update(t.Context(), "doc", func(v *T, _ bool) error {
			for _, edit := range edits {
				edit(v)
			}
			return nil
		})
		require.NoError(t, err)
		got, err := client.JSON[map[string]json.RawMessage](c, "").Get(t.Context(), "doc")
		require.NoError(t, err)
		require.Equal(t, encode(want), encode(got.Value), "from %s", encode(stored))

		require.NoError(t, errorOfCall(view.Put(t.Context(), "copy", updated)))
		docs, err := view.GetMany(t.Context(), []string{"doc", "copy"})
		require.NoError(t, err)
		require.Len(t, docs, 2)
		for _, doc := range docs {
			require.Equal(t, encode(&updated), encode(&doc.Value))
		}
	}
}

// wholePair can be decoded only with both members.
type wholePair struct{ A, B int }

func (p *wholePair) UnmarshalJSON(text []byte) error {
	if string(text) != "null" && !bytes.Contains(text, []byte(`"B"`)) {
		return fmt.Errorf("%s lacks B", text)
	}
	return json.Unmarshal(text, (*struct{ A, B int })(p))
}

func TestUpdateChangesOnlyEditedFields(t *testing.T) {
	type point struct{ X, Y int }
	type scalars struct {
		S string
		N int64 `json:",string"`
		B bool  `json:",omitempty"`
		F float32
		point
	}
	type marshalers struct {
		I big.Int
		R [1]big.Rat
		T time.Time
		A netip.Addr
	}
	type nested struct {
		V point
		P *point
		L []point
		M map[string]*big.Int
	}
	type custom struct{ P wholePair }
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		checkUpdates(t, c, []fieldEdit[scalars]{
			{"S", `"\u0061"`, func(v *scalars) { v.S += "b" }, `"ab"`, `"b"`},
			{"N", `"-1"`, func(v *scalars) { v.N++ }, `"0"`, `"1"`},
			{"B", "false", func(v *scalars) { v.B = true }, "true", "true"},
			{"F", "0.123456789012", func(v *scalars) { v.F = 2 }, "2", "2"},
			{"X", "1", func(v *scalars) { v.X++ }, "2", "1"},
		})
		checkUpdates(t, c, []fieldEdit[marshalers]{
			{"I", "100000000000000000000", func(v *marshalers) { v.I.Add(&v.I, big.NewInt(5)) }, "100000000000000000005", "5"},
			{"R", `["2/4"]`, func(v *marshalers) { v.R[0].SetFrac64(1, 3) }, `["1/3"]`, `["1/3"]`},
			{"T", `"2026-01-01T00:00:00.000Z"`, func(v *marshalers) { v.T = v.T.Add(time.Hour) }, `"2026-01-01T01:00:00Z"`, `"0001-01-01T01:00:00Z"`},
			{"A", `"0::2"`, func(v *marshalers) { v.A = netip.IPv6Loopback() }, `"::1"`, `"::1"`},
		})
		checkUpdates(t, c, []fieldEdit[nested]{
			{"V", `{"z":1}`, func(v *nested) { v.V.X = 1 }, `{"z":1,"X":1}`, `{"X":1}`},
			{"P", `{"z":1}`, func(v *nested) { v.P = &point{X: 1} }, `{"z":1,"X":1}`, `{"X":1,"Y":0}`},
			{"L", `[{"z":1}]`, func(v *nested) { v.L = append(v.L, point{1, 2}) }, `[{"z":1},{"X":1,"Y":2}]`, `[{"X":1,"Y":2}]`},
			{"M", `{"a":1}`, func(v *nested) { v.M = map[string]*big.Int{"b": new(big.Int)} }, `{"b":0}`, `{"b":0}`},
		})
		checkUpdates(t, c, []fieldEdit[custom]{{"P", `{"B":2}`, func(v *custom) { v.P.A = 1 }, `{"B":2,"A":1}`, `{"A":1,"B":0}`}})
	})
}

func TestTypedViewRejectsValuesThatJSONEncodingWouldLose(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		view, n := client.JSON[map[string]any](c, ""), big.NewInt(7)
		require.NoError(t, errorOfCall(view.Put(t.Context(), "d", map[string]any{"a": n, "b": struct{}{}, "c": []big.Int{*n}, "d": nil})))
		require.ErrorContains(t, errorOfCall(view.Put(t.Context(), "d", map[string]any{"a": struct{ N big.Int }{*n}})), "use *big.Int")
		require.ErrorContains(t, errorOfCall(view.Patch(t.Context(), "d", map[string]any{"a": *n})), "use *big.Int")
	})
}

func TestGetManyReturnsExactlyTheRequestedDocumentsThatExist(t *testing.T) {
	type doc struct{ N int }
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		const stored = 1000
		fillDocuments(t, c, stored)
		ctx, r, view := t.Context(), rand.New(rand.NewPCG(1, 2)), client.JSON[doc](c, "d/")
		for _, size := range []int{0, 1, 20, 600, 3000} {
			var keys []string
			want, got := map[string]int{}, map[string]int{}
			for i := range size {
				n := r.IntN(2 * stored)
				if keys = append(keys, fmt.Sprintf("%04d", n)); n < stored {
					want[keys[i]] = n
				}
			}
			given := slices.Clone(keys)
			docs, err := view.GetMany(ctx, given)
			require.NoError(t, err)
			for key, d := range docs {
				got[key] = d.Value.N
			}
			require.Equal(t, want, got)
			require.Equal(t, keys, given)
		}

		mustPut(t, c, "d/bad", "")
		mustPut(t, c, "other", "{}")
		require.ErrorIs(t, errorOfCall(view.GetMany(ctx, []string{"0001", "bad"})), client.ErrDocument)
		res, err := c.Txn().Then(client.OpGet("d/0007"), client.OpGet("d/none"), client.OpGet("d/bad"), client.OpGet("other")).Commit(ctx)
		require.NoError(t, err)
		for i, want := range []error{nil, client.ErrNotFound, client.ErrDocument, client.ErrDocument} {
			d, err := view.Decode(res.Results[i].Get.Item)
			require.ErrorIs(t, err, want)
			require.Equal(t, want == nil, d.Key == "0007" && d.Value.N == 7)
		}
	})
}

// account hides a field from API responses.
type account struct{ Name, Hash string }

func (a *account) MarshalJSON() ([]byte, error) { return json.Marshal(struct{ Name string }{a.Name}) }

// tagged adds a member, and loses nothing.
type tagged struct{ Name string }

func (v *tagged) MarshalJSON() ([]byte, error) {
	return json.Marshal(struct{ Kind, Name string }{"tagged", v.Name})
}

// cached defines its stored form in both directions, without Cache.
type cached struct{ Name, Cache string }

func (v *cached) MarshalJSON() ([]byte, error)    { return json.Marshal(v.Name) }
func (v *cached) UnmarshalJSON(text []byte) error { return json.Unmarshal(text, &v.Name) }

func requireStoredAs[T any](t *testing.T, c *client.Client, value T, want string) {
	t.Helper()
	require.NoError(t, errorOfCall(client.JSON[T](c, "").Put(t.Context(), "d", value)))
	require.Equal(t, want, string(mustGet(t, c, "d").Value))
}

func requireUpdatedTo[T any](t *testing.T, c *client.Client, stored string, edit func(*T), want string) {
	t.Helper()
	mustPut(t, c, "d", stored)
	require.NoError(t, errorOfCall(client.JSON[T](c, "").Update(t.Context(), "d", func(v *T, _ bool) error { edit(v); return nil })))
	require.Equal(t, want, string(mustGet(t, c, "d").Value))
}

func TestViewStoresFieldsThatAPointerMarshalerOmits(t *testing.T) {
	type mixed struct {
		A account
		N big.Int
	}
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		requireStoredAs(t, c, tagged{"ann"}, `{"Kind":"tagged","Name":"ann"}`)
		requireStoredAs(t, c, cached{"ann", "x"}, `"ann"`)
		requireStoredAs(t, c, account{"ann", "h"}, `{"Name":"ann","Hash":"h"}`)
		requireStoredAs(t, c, struct{ A [1]account }{[1]account{{"ann", "h"}}}, `{"A":[{"Name":"ann","Hash":"h"}]}`)

		const stored = `{"x":1,"Name":"ann","Hash":"h"}`
		requireUpdatedTo(t, c, stored, func(a *account) { a.Name = "bob" }, `{"x":1,"Name":"bob","Hash":"h"}`)
		requireUpdatedTo(t, c, stored, func(a *account) { a.Hash = "i" }, `{"x":1,"Name":"ann","Hash":"i"}`)
		requireUpdatedTo(t, c, stored, func(a *account) { a.Hash = "" }, `{"x":1,"Name":"ann","Hash":""}`)

		// Only the pointer encodes N, and only the value encodes Hash.
		requireUpdatedTo(t, c, `{"A":{"Hash":"h"},"N":1}`, func(m *mixed) { m.N.SetInt64(2) }, `{"A":{"Hash":"h"},"N":2}`)
		err := errorOfCall(client.JSON[mixed](c, "").Put(t.Context(), "d", mixed{account{"ann", "h"}, *big.NewInt(1)}))
		require.ErrorIs(t, err, client.ErrDocument)
		require.ErrorContains(t, err, "*blackbox.account")
	})
}

// These types hide Hash with the newer kinds of marshaler. A pointer to doubleAccount has a marshaler that
// encoding/json prefers to that of the value.
type (
	streamedAccount struct{ Name, Hash string }
	appendedAccount struct{ Name, Hash string }
	doubleAccount   struct{ Name, Hash string }
)

func (a *streamedAccount) MarshalJSONTo(e *jsontext.Encoder) error {
	return jsonv2.MarshalEncode(e, struct{ Name string }{a.Name})
}

func (a *appendedAccount) AppendText(b []byte) ([]byte, error) { return append(b, a.Name...), nil }

func (a doubleAccount) MarshalJSON() ([]byte, error) { return json.Marshal(account(a)) }
func (a *doubleAccount) MarshalJSONTo(e *jsontext.Encoder) error {
	return (*streamedAccount)(a).MarshalJSONTo(e)
}

// These types have only private data, which only a pointer encodes.
type (
	streamedName struct{ name string }
	appendedName struct{ name string }
)

func (v *streamedName) MarshalJSONTo(e *jsontext.Encoder) error {
	return e.WriteToken(jsontext.String(v.name))
}

func (v *streamedName) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return jsonv2.UnmarshalDecode(d, &v.name)
}

func (v *appendedName) AppendText(b []byte) ([]byte, error) { return append(b, v.name...), nil }

// streamedCached is like cached.
type streamedCached struct{ Name, Cache string }

func (v *streamedCached) MarshalJSONTo(e *jsontext.Encoder) error {
	return jsonv2.MarshalEncode(e, v.Name)
}

func (v *streamedCached) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return jsonv2.UnmarshalDecode(d, &v.Name)
}

// wrappedNumber has a pointer marshaler, and a field that needs its own.
type wrappedNumber struct{ N big.Int }

func (v *wrappedNumber) MarshalJSON() ([]byte, error) { return v.N.MarshalJSON() }

func requireRefusedAsEmpty[T any](t *testing.T, c *client.Client, value T) {
	t.Helper()
	err := errorOfCall(client.JSON[map[string]T](c, "").Put(t.Context(), "d", map[string]T{"a": value}))
	require.ErrorContains(t, err, "would be stored as {}")
}

func TestViewLosesNoDataToAnyKindOfMarshaler(t *testing.T) {
	const whole = `{"Name":"ann","Hash":"h"}`
	for name, check := range map[string]func(*testing.T, *client.Client){
		"MarshalJSONTo hides": func(t *testing.T, c *client.Client) {
			requireStoredAs(t, c, streamedAccount{"ann", "h"}, whole)
			requireUpdatedTo(t, c, whole, func(a *streamedAccount) { a.Hash = "i" }, `{"Name":"ann","Hash":"i"}`)
		},
		"AppendText hides":           func(t *testing.T, c *client.Client) { requireStoredAs(t, c, appendedAccount{"ann", "h"}, whole) },
		"the preferred one hides":    func(t *testing.T, c *client.Client) { requireStoredAs(t, c, doubleAccount{"ann", "h"}, whole) },
		"MarshalJSONTo in a map":     func(t *testing.T, c *client.Client) { requireRefusedAsEmpty(t, c, streamedName{"ann"}) },
		"AppendText in a map":        func(t *testing.T, c *client.Client) { requireRefusedAsEmpty(t, c, appendedName{"ann"}) },
		"within a skipped marshaler": func(t *testing.T, c *client.Client) { requireRefusedAsEmpty(t, c, wrappedNumber{*big.NewInt(1)}) },
		"private data": func(t *testing.T, c *client.Client) {
			requireStoredAs(t, c, streamedName{"ann"}, `"ann"`)
			requireStoredAs(t, c, appendedName{"ann"}, `"ann"`)
		},
		"both directions": func(t *testing.T, c *client.Client) { requireStoredAs(t, c, streamedCached{"ann", "x"}, `"ann"`) },
	} {
		t.Run(name, func(t *testing.T) {
			alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) { check(t, c) })
		})
	}
}

func TestUpdateFollowsTheNewerOptionsOfTags(t *testing.T) {
	type open struct {
		Name string         `json:"name"`
		Rest map[string]any `json:",embed"`
	}
	type exact struct {
		Name string `json:"name,case:strict"`
	}
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		const stored = `{"id":9007199254740993,"name":"ann","x":1}`
		requireUpdatedTo(t, c, stored, func(v *open) { v.Name = "bob" }, `{"id":9007199254740993,"name":"bob","x":1}`)
		requireUpdatedTo(t, c, stored, func(v *open) { delete(v.Rest, "x") }, `{"id":9007199254740993,"name":"ann"}`)
		requireUpdatedTo(t, c, `{"Name":"other","name":"ann"}`, func(v *exact) { v.Name = "bob" }, `{"Name":"other","name":"bob"}`)

		// The member Name belongs to another program, so it must not be overwritten.
		mustPut(t, c, "d", `{"Name":"other"}`)
		_, err := client.JSON[exact](c, "").Update(t.Context(), "d", func(v *exact, _ bool) error { v.Name = "bob"; return nil })
		require.ErrorIs(t, err, client.ErrDocument)
		require.Equal(t, `{"Name":"other"}`, string(mustGet(t, c, "d").Value))
	})
}

func TestUpdateFailsRatherThanGuessWhichElementChanged(t *testing.T) {
	type team struct {
		Members []struct {
			Email string `json:"email"`
			Note  string `json:"note,omitempty"`
		} `json:"members"`
	}
	rename := func(v *team) { v.Members[0].Email = "bob" }
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		requireUpdatedTo(t, c, `{"x":1,"members":[{"email":"ann","note":""}]}`, rename, `{"x":1,"members":[{"email":"bob"}]}`)
		for _, admin := range []string{"true", "false"} {
			before := mustPut(t, c, "d", `{"members":[{"email":"ann","admin":`+admin+`}]}`).Revision
			_, err := client.JSON[team](c, "").Update(t.Context(), "d", func(v *team, _ bool) error { rename(v); return nil })
			requireError(t, err, client.NotApplied, client.ErrDocument)
			require.ErrorContains(t, err, `"/members"`)
			require.Equal(t, before, mustGet(t, c, "d").ModRevision)
		}
		type outer struct{ User renamed }
		mustPut(t, c, "d", `{"x":1,"User":{"legacy":"a"}}`)
		_, err := client.JSON[outer](c, "").Update(t.Context(), "d", func(v *outer, _ bool) error { v.User.Name = "b"; return nil })
		requireError(t, err, client.NotApplied, client.ErrDocument)
	})
}
