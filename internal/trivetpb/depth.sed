# `make generate` edits the generated decoders with this: each message gets a decoder
# that knows how many levels it may still go down (depth.go), and UnmarshalVT calls it.
s/^func \(m \*([A-Za-z0-9_]+)\) UnmarshalVT\(dAtA \[\]byte\) error \{$/func (m *\1) UnmarshalVT(dAtA []byte) error { return m.unmarshalVT(dAtA, maxDepth) }\
func (m *\1) unmarshalVT(dAtA []byte, depth int) error {\
	if depth == 0 || depth == leftOut {\
		return tooDeep(depth)\
	}/
s/\.UnmarshalVT\(dAtA\[iNdEx:postIndex\]\)/.unmarshalVT(dAtA[iNdEx:postIndex], depth-1)/
