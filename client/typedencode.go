package client

import (
	"bytes"
	"encoding"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"reflect"
	"slices"

	"trivet/internal/jsondoc"
)

// marshalDocument encodes a value through a pointer, as it is decoded, so that encoding/json calls
// marshalers with pointer receivers, such as that of big.Int. It still skips them within maps and
// interfaces; if that would lose a value, marshalDocument fails.
func marshalDocument[T any](value *T) ([]byte, error) {
	text, err := json.Marshal(value)
	if err == nil && bytes.Contains(text, []byte("{}")) {
		if t := lostType(reflect.ValueOf(value), 2*jsondoc.MaxDepth); t != nil {
			return nil, fmt.Errorf("a %v in a map or interface would be stored as {}: use *%[1]v", t)
		}
	}
	return text, err
}

// lostType returns the type of a struct in v that encodes as {} because its marshaler is skipped, or nil.
func lostType(v reflect.Value, depth int) reflect.Type {
	if depth == 0 || !v.IsValid() || marshalerOf(v.Type()) != nil {
		return nil
	}
	if marshalerOf(reflect.PointerTo(v.Type())) != nil {
		if v.CanAddr() {
			return nil
		}
		if v.Kind() == reflect.Struct && v.CanInterface() && !v.IsZero() {
			if text, _ := json.Marshal(v.Interface()); string(text) == "{}" {
				return v.Type()
			}
		}
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return lostType(v.Elem(), depth-1)
	case reflect.Struct:
		for field, value := range v.Fields() {
			if isEncoded(field) {
				if t := lostType(value, depth-1); t != nil {
					return t
				}
			}
		}
	case reflect.Map, reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return nil
		}
		for _, element := range v.Seq2() {
			if t := lostType(element, depth-1); t != nil {
				return t
			}
		}
	}
	return nil
}

// marshalerKinds are the interfaces that encoding/json calls, in the order in which it prefers them.
var marshalerKinds = []reflect.Type{
	reflect.TypeFor[jsonv2.MarshalerTo](), reflect.TypeFor[json.Marshaler](),
	reflect.TypeFor[encoding.TextAppender](), reflect.TypeFor[encoding.TextMarshaler](),
}

var unmarshalerKinds = []reflect.Type{
	reflect.TypeFor[jsonv2.UnmarshalerFrom](), reflect.TypeFor[json.Unmarshaler](), reflect.TypeFor[encoding.TextUnmarshaler](),
}

// marshalerOf returns the interface through which encoding/json encodes t, or nil if t has no marshaler.
func marshalerOf(t reflect.Type) reflect.Type {
	if i := slices.IndexFunc(marshalerKinds, t.Implements); i >= 0 {
		return marshalerKinds[i]
	}
	return nil
}
