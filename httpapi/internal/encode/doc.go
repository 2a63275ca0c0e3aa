// Package encode writes the response bodies of the HTTP API, in JSON and protobuf. It encodes operations, items
// and jobs by hand, because reflection or building messages first would be most of the cost of a small response.
// For other resources, it fills in the documents of package apijson.
//
// There are three kinds of encoders:
//
//   - A function such as Pool returns a document or a body whose size is bounded.
//   - A method of Writer writes a body of any size. It asks its Output for the memory of each key and value,
//     and lets it send the buffer between two elements. After the Output has failed, the bytes must be
//     discarded.
//   - A method of WatchForm appends a frame. A Spiller may send the buffer even inside a value, so that a watch
//     never waits for memory.
//
// In JSON, a key or value that is not valid UTF-8 is encoded as base64, in a field whose name ends in 64. The
// package sets no headers, and knows neither connections nor permissions.
package encode
