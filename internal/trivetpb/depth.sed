# `make generate` edits the generated decoders with this, to replace their limit on nesting with that of depth.go.
s/unmarshalVTDepth\(dAtA, protohelpers\.DefaultRecursionLimit\)/unmarshalVT(dAtA, maxDepth)/
s/unmarshalVTDepth\(dAtA \[\]byte, dEpTh int\)/unmarshalVT(dAtA []byte, depth int)/
s/unmarshalVTDepth\((.*), dEpTh\)/unmarshalVT(\1, depth-1)/
/^\tdEpTh--$/d
# Only messages count as levels, not the entries of a map.
/^\t+dEpTh := dEpTh - 1$/,/\}$/d
s/^\tif dEpTh < 0 \{$/\tif depth == 0 || depth == leftOut {/
s/return protohelpers\.ErrRecursionDepth/return tooDeep(depth)/
