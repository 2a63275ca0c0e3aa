package conformance

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

// decode parses JSON, and keeps the digits of its numbers.
func decode(text []byte, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	return decoder.Decode(into)
}

func encode(value any) []byte {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return text
}

// plain returns a Go value as it would be after a round trip through JSON.
func plain(value any) (decoded any) {
	_ = decode(encode(value), &decoded)
	return decoded
}

func show(value any) string { return fmt.Sprintf("%.400s", encode(value)) }

func number(value any) float64 {
	f, _ := value.(json.Number).Float64()
	return f
}

func integer(value any) int { return int(number(value)) }

// tagged returns the tag and the content of a value such as {"!bytes": "ff"}, or an empty tag.
func tagged(value any) (tag string, content any) {
	fields, _ := value.(object)
	for name, content := range fields {
		if strings.HasPrefix(name, "!") {
			return name, content
		}
	}
	return "", nil
}

var reference = regexp.MustCompile(`\$[a-z_]+(\.[a-z_0-9]+)*`)

// expand replaces the references to variables in a value, and the tags that generate values.
func expand(value any, lookup func(path string) any) any {
	switch value := value.(type) {
	case string:
		if value != "" && reference.FindString(value) == value {
			return lookup(value[1:])
		}
		return reference.ReplaceAllStringFunc(value, func(name string) string { return fmt.Sprint(lookup(name[1:])) })
	case []any:
		list := make([]any, len(value))
		for i, element := range value {
			list[i] = expand(element, lookup)
		}
		return list
	case object:
		fields := object{}
		for name, field := range value {
			fields[fmt.Sprint(expand(name, lookup))] = expand(field, lookup)
		}
		return generate(fields)
	}
	return value
}

func generate(value object) any {
	tag, content := tagged(value)
	args, _ := content.([]any)
	switch tag {
	case "!repeat":
		return strings.Repeat(args[0].(string), integer(args[1]))
	case "!keys":
		keys := make([]any, integer(args[1]))
		for n := range keys {
			keys[n] = fmt.Sprint(args[0], n)
		}
		return keys
	case "!range", "!filled":
		first, last, list := integer(args[0]), integer(args[1]), []any{}
		for n := min(first, last); n <= max(first, last); n++ {
			element := plain(n)
			if tag == "!filled" {
				element = object{"value": object{"n": element}}
			}
			list = append(list, element)
		}
		if first > last {
			slices.Reverse(list)
		}
		return list
	}
	return value
}

// field returns a part of a value, such as items.0.key.
func field(value any, path []string) any {
	for _, name := range path {
		if list, ok := value.([]any); ok {
			i, _ := strconv.Atoi(name)
			value = list[i]
		} else {
			value = value.(object)[name]
		}
	}
	return value
}

// matches reports whether a result is as expected. An object may have further fields, and null matches a missing one.
func matches(want, got any) bool {
	tag, content := tagged(want)
	args, _ := content.([]any)
	_, isNumber := got.(json.Number)
	list, isList := got.([]any)
	switch tag {
	case "!exactly":
		return reflect.DeepEqual(content, got)
	case "!between":
		return isNumber && number(args[0]) <= number(got) && number(got) <= number(args[1])
	case "!above":
		return isNumber && number(got) > number(content)
	case "!length":
		return isList && matches(args[0], plain(len(list)))
	case "!match":
		return regexp.MustCompile(content.(string)).MatchString(fmt.Sprint(got))
	case "!unordered":
		byText := func(a, b any) int { return bytes.Compare(encode(a), encode(b)) }
		return isList && reflect.DeepEqual(slices.SortedFunc(slices.Values(args), byText), slices.SortedFunc(slices.Values(list), byText))
	}
	switch want := want.(type) {
	case object:
		fields, ok := got.(object)
		return ok && !slices.ContainsFunc(slices.Collect(maps.Keys(want)), func(name string) bool { return !matches(want[name], fields[name]) })
	case []any:
		return isList && slices.EqualFunc(want, list, matches)
	}
	return reflect.DeepEqual(want, got)
}

func TestMatchingTellsResultsApart(t *testing.T) {
	for _, tt := range [][3]string{ // an expectation, a result that matches it, and one that does not
		{`{a: 1}`, `{a: 1, b: 2}`, `{b: 2}`},
		{`{a: null}`, `{}`, `{a: 0}`},
		{`{}`, `{a: 1}`, `null`},
		{`[1]`, `[1]`, `[1, 2]`},
		{`[]`, `[]`, `null`},
		{`1`, `1`, `"1"`},
		{`!exactly {a: 1}`, `{a: 1}`, `{a: 1, b: 2}`},
		{`!between [1, 2]`, `1.5`, `3`},
		{`!above 1`, `2`, `1`},
		{`!length [!above 1]`, `[1, 2]`, `[1]`},
		{`!match ^a`, `ab`, `ba`},
		{`!unordered [1, 2]`, `[2, 1]`, `[1, 1]`},
		{`!bytes ff`, `!bytes ff`, `ff`},
	} {
		var values [3]any
		for i, text := range tt {
			var document yaml.Node
			require.NoError(t, yaml.Unmarshal([]byte(text), &document))
			values[i] = valueOf(document.Content[0])
		}
		require.True(t, matches(values[0], values[1]), tt)
		require.False(t, matches(values[0], values[2]), tt)
	}
}
