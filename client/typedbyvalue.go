package client

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"sync"
)

// encoding/json calls a marshaler with a pointer receiver only if it is given a pointer. Some types need that,
// such as big.Int. Other types use such a marshaler to hide fields from API responses, and must be stored by
// value. To tell the two cases apart, the view decodes each encoding and checks whether data was lost.

// losslessEncoding chooses between two JSON encodings of value. It prefers byPointer, which was made with
// pointer marshalers. If byPointer loses data that marshaling by value keeps, it passes the by-value encoding
// to byValue and returns the result. It fails if a pointer marshaler omits data and marshaling by value would
// lose other data.
func losslessEncoding[T any](value *T, byPointer []byte, byValue func(plain []byte) ([]byte, error)) ([]byte, error) {
	marshalers := pointerMarshalersOf(reflect.TypeFor[T]())
	if !marshalers.present {
		return byPointer, nil
	}
	plain, err := json.Marshal(*value)
	if err != nil {
		return byPointer, nil // there is no alternative
	}
	var fromPointer, fromValue T
	readable := json.Unmarshal(byPointer, &fromPointer) == nil
	if readable && encodeAlike(fromPointer, *value) {
		return byPointer, nil
	}
	text, err := byValue(plain)
	switch {
	case err != nil:
		return nil, err
	case !readable && bytes.Count(text, []byte("{}")) > bytes.Count(byPointer, []byte("{}")):
		return byPointer, nil // a type with private fields, which can be encoded but not decoded
	case json.Unmarshal(text, &fromValue) != nil, !encodeAlike(&fromValue, value):
		if readable && marshalers.oneWay != nil {
			return nil, fmt.Errorf("the marshaler of *%v omits data, but other fields need their pointer marshalers: make those fields pointers", marshalers.oneWay)
		}
		return byPointer, nil
	case readable && encodeAlike(fromValue, fromPointer):
		return byPointer, nil
	}
	return text, nil
}

// encodeAlike reports whether two values have equivalent encodings.
func encodeAlike[T any](a, b T) bool {
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	if errX != nil || errY != nil {
		return false
	}
	var p, q any // a struct in an interface is decoded as a map, which reorders its members
	return bytes.Equal(x, y) || json.Unmarshal(x, &p) == nil && json.Unmarshal(y, &q) == nil && reflect.DeepEqual(p, q)
}

// pointerMarshalers describes the marshalers that encoding/json skips if it is given a type by value.
type pointerMarshalers struct {
	present bool
	// oneWay is a type with such a marshaler and no unmarshaler, or nil.
	oneWay reflect.Type
}

var pointerMarshalersByType sync.Map

func pointerMarshalersOf(t reflect.Type) pointerMarshalers {
	if known, ok := pointerMarshalersByType.Load(t); ok {
		return known.(pointerMarshalers)
	}
	var m pointerMarshalers
	m.add(t)
	pointerMarshalersByType.Store(t, m)
	return m
}

func (m *pointerMarshalers) add(t reflect.Type) {
	pointer := reflect.PointerTo(t)
	switch byValue, byPointer := marshalerOf(t), marshalerOf(pointer); {
	case byPointer != nil && byPointer != byValue:
		m.present = true
		if !slices.ContainsFunc(unmarshalerKinds, pointer.Implements) {
			m.oneWay = t
		}
	case byValue != nil:
	case t.Kind() == reflect.Array:
		m.add(t.Elem())
	case t.Kind() == reflect.Struct:
		for field := range t.Fields() {
			if isEncoded(field) {
				m.add(field.Type)
			}
		}
	}
}

func isEncoded(field reflect.StructField) bool {
	return (field.IsExported() || field.Anonymous) && field.Tag.Get("json") != "-"
}
