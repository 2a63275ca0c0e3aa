package trivetpb

import "encoding/base64"

// Check returns a comparison that has an observation as the opaque text that clients see. It returns "" for nil.
func (x *Compare) Check() string {
	b, _ := x.MarshalVT() // cannot fail
	return base64.RawURLEncoding.EncodeToString(b)
}

// ParseCheck is the inverse of Check. It returns nil if the text is not such a comparison.
func ParseCheck(text string) *Compare {
	x := new(Compare)
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || x.UnmarshalVT(b) != nil || x.Unchanged == nil {
		return nil
	}
	return x
}
