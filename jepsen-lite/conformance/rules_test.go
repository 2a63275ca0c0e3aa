package conformance

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

// object is a JSON object. One whose only field starts with "!" stands for a value that JSON lacks.
type object = map[string]any

// rule is a behavior that all clients share.
type rule struct {
	Rule string
	// Member has the flags of a member for this rule alone. Without them, it shares a member with other rules.
	Member []string
	// Differs names the difference whose clients skip the rule.
	Differs string
	Steps   []*step

	file string
}

// difference is an intended difference between the clients.
type difference struct {
	Clients []string
	Reason  string
}

// step is one call, or a group of steps. README.md describes the fields.
type step struct {
	line int
	call string
	args []any

	With, Each, When    optional
	Returns, Fails      optional
	MayFail, Return     optional
	Refused, Throw      string
	As, Background      string
	Until, Concurrently bool
	Function, All       []*step
	// Differs has what replaces the expectation for the clients of a difference. If that is nil, they skip the step.
	Differs map[string]*step
}

// optional is a value that tells null from an absent field.
type optional struct {
	set   bool
	value any
}

func (o optional) object() object {
	fields, _ := o.value.(object)
	return fields
}

func (s *step) UnmarshalYAML(node *yaml.Node) error {
	s.line = node.Line
	if node.Kind != yaml.MappingNode {
		return fmt.Errorf("line %d: a step must be a mapping", node.Line)
	}
	values := map[string]*optional{
		"with": &s.With, "each": &s.Each, "when": &s.When, "returns": &s.Returns, "fails": &s.Fails, "may_fail": &s.MayFail, "return": &s.Return,
	}
	others := object{
		"refused": &s.Refused, "throw": &s.Throw, "as": &s.As, "background": &s.Background, "until": &s.Until,
		"concurrently": &s.Concurrently, "function": &s.Function, "all": &s.All, "differs": &s.Differs,
	}
	for pair := range slices.Chunk(node.Content, 2) {
		name, content := pair[0].Value, pair[1]
		switch args, isList := valueOf(content).([]any); {
		case values[name] != nil:
			*values[name] = optional{true, valueOf(content)}
		case name == "differs" && content.Kind == yaml.ScalarNode:
			s.Differs = map[string]*step{content.Value: nil}
		case others[name] != nil:
			if err := content.Decode(others[name]); err != nil {
				return err
			}
		case s.call != "" || !isList:
			return fmt.Errorf("line %d: %s is neither a field of a step nor its only call, with a list of arguments", node.Line, name)
		default:
			s.call, s.args = name, args
		}
	}
	return nil
}

// valueOf converts YAML to the JSON that the drivers read. A value with the tag !x becomes {"!x": value}.
func valueOf(node *yaml.Node) any {
	if tag := node.Tag; strings.HasPrefix(tag, "!") && !strings.HasPrefix(tag, "!!") {
		plain := *node
		plain.Tag, plain.Style = "", node.Style&^yaml.TaggedStyle
		return object{tag: valueOf(&plain)}
	}
	switch node.Kind {
	case yaml.AliasNode:
		return valueOf(node.Alias)
	case yaml.SequenceNode:
		list := []any{}
		for _, element := range node.Content {
			list = append(list, valueOf(element))
		}
		return list
	case yaml.MappingNode:
		fields := object{}
		for pair := range slices.Chunk(node.Content, 2) {
			fields[pair[0].Value] = valueOf(pair[1])
		}
		return fields
	}
	switch node.ShortTag() {
	case "!!null":
		return nil
	case "!!bool":
		return node.Value == "true"
	case "!!int", "!!float":
		var f float64
		if _ = node.Decode(&f); math.IsNaN(f) || math.IsInf(f, 0) {
			return object{"!number": strings.Replace(strconv.FormatFloat(f, 'g', -1, 64), "Inf", "Infinity", 1)}
		}
		return json.Number(node.Value)
	}
	return node.Value
}

func readYAML(t *testing.T, path string, into any) {
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	require.NoError(t, decoder.Decode(into), path)
}

func loadRules(t *testing.T) (rules []*rule, differences map[string]difference) {
	readYAML(t, "differences.yaml", &differences)
	files, err := filepath.Glob("rules/*.yaml")
	require.NoError(t, err)
	for _, file := range files {
		var list []*rule
		readYAML(t, file, &list)
		for _, r := range list {
			r.file = file
		}
		rules = append(rules, list...)
	}
	return rules, differences
}

func TestEveryDifferenceHasAReasonAndARule(t *testing.T) {
	rules, differences := loadRules(t)
	used := map[string]bool{}
	var visit func([]*step)
	visit = func(steps []*step) {
		for _, s := range steps {
			for name := range s.Differs {
				used[name] = true
			}
			visit(s.All)
			visit(s.Function)
		}
	}
	for _, r := range rules {
		require.NotEmpty(t, r.Steps, r.Rule)
		if visit(r.Steps); r.Differs != "" {
			used[r.Differs] = true
		}
	}
	for name := range used {
		require.Contains(t, differences, name)
	}
	for name, d := range differences {
		require.True(t, used[name], "no rule names the difference %s", name)
		require.NotEmpty(t, d.Reason, name)
		require.NotEmpty(t, d.Clients, name)
		require.Subset(t, clients, d.Clients, name)
	}
}
