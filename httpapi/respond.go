package httpapi

import (
	"errors"
	"net/http"
	"strconv"
	"sync"
	"time"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/listen"
	"trivet/httpapi/internal/media"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// impairedConnLife is the age from which an impaired member closes a connection after a response. Younger
// connections stay open, so that a client that reconnects to the same member does not cause a handshake for
// every request.
const impairedConnLife = 500 * time.Millisecond

func (c *call) writeHead(status int) {
	c.started, c.status = true, int16(status)
	if c.srv.leaving.Load() || c.srv.draining.Load() {
		// The connection will be closed soon, so the client must not reuse it. A proxy may close connections too,
		// so only the second header tells a client to use another member.
		c.set("Connection", "close")
		c.set("Trivet-Stopping", "true")
	}
	if c.conn != nil && c.srv.node.Impaired() && c.conn.Age() >= impairedConnLife && c.r.Header.Get("Sec-Fetch-Site") == "" {
		// Behind a TCP balancer, only a new connection can reach another member. A browser keeps its connection,
		// because over HTTP/2 it can fail the scripts that it is loading, which leaves the web UI blank.
		c.set("Connection", "close")
	}
	if c.conn != nil && c.conn.Ambiguous() {
		// A proxy in front may take the bytes after this request for a part of its body.
		c.set("Connection", "close")
	}
	if w, ok := c.w.(*listen.FastConn); ok {
		w.WriteHead(status, c.fields, c.start)
		return
	}
	h := c.w.Header()
	if len(c.fields) > len(c.values) {
		for _, f := range c.fields {
			h[f.Name] = []string{f.Value}
		}
	} else {
		for i, f := range c.fields {
			c.values[i] = f.Value
			h[f.Name] = c.values[i : i+1 : i+1]
		}
	}
	c.w.WriteHeader(status)
}

// write writes a part of the body. A response to HEAD has none.
func (c *call) write(p []byte) error {
	if c.r.Method == http.MethodHead || len(p) == 0 {
		return nil
	}
	n, err := c.w.Write(p)
	c.bytesOut += int64(n)
	return err
}

// flush sends the buffered part of the response.
func (c *call) flush() error {
	switch w := c.w.(type) {
	case interface{ FlushError() error }:
		return w.FlushError()
	case http.Flusher:
		w.Flush()
	}
	return nil
}

// writeAtOnce is like write, but sends the headers and a body larger than net/http's buffer in one system call.
// On a shared connection it is a plain write.
func (c *call) writeAtOnce(p []byte) error {
	const gathered = 3 << 10 // less than 4 KiB, which is net/http's buffer, to leave room for the headers
	nc := c.ownConn()
	if nc == nil || len(p) < gathered || c.r.Method == http.MethodHead {
		return c.write(p)
	}
	nc.Cork()
	err := c.write(p)
	if err == nil {
		err = c.flush()
	}
	return errors.Join(err, nc.Uncork())
}

// respond writes a complete response.
func (c *call) respond(status int, mediaType string, body []byte) {
	var memory responseMemory
	defer memory.release(c)
	c.respondWith(&memory, status, mediaType, body)
}

// respondWith is like respond, for a body whose memory may be reserved already.
func (c *call) respondWith(memory *responseMemory, status int, mediaType string, body []byte) {
	c.releaseResults()                  // the results are already encoded in body
	if mediaType != media.OctetStream { // a raw value aliases the store's memory, and needs no reservation
		if p := memory.cover(c, body); p != nil {
			c.writeProblem(p)
			return
		}
	}
	c.header()
	c.set("Content-Type", mediaType)
	c.set("Content-Length", strconv.Itoa(len(body)))
	c.writeHead(status)
	// A write error means that the client is gone, and cannot be reported to it.
	_ = c.writeAtOnce(body)
}

// document is a response that is encoded incrementally. A short one is sent whole, with a Content-Length.
// Beyond chunkBytes, or earlier if memory is short, it is sent in chunks, each with its own write deadline.
type document struct {
	encode.Writer
	c          *call
	status     int
	chunkBytes int
	memory     responseMemory
	// err is the first write error, or the problem of a failed memory reservation or an abandoned scan. All later output is skipped.
	err error
}

// documents pools documents, which saves an allocation per response. A document escapes to the heap, because it
// is its own Writer's Output.
var documents = sync.Pool{New: func() any { return new(document) }}

func (c *call) newDocument(mediaType string) *document {
	return takeDocument(c, mediaType, encode.TakeBuffer(), encode.SpillBytes)
}

func takeDocument(c *call, mediaType string, buf *encode.Buffer, chunkBytes int) *document {
	d := documents.Get().(*document)
	d.Writer = encode.Writer{Buf: buf, MediaType: mediaType, Values: c.valueForm, Out: d}
	d.c, d.status, d.chunkBytes = c, http.StatusOK, chunkBytes
	return d
}

func (d *document) release() {
	d.memory.release(d.c)
	d.Buf.Release()
	*d = document{}
	documents.Put(d)
}

func (d *document) Spare(size int) bool { return d.err == nil && d.memory.spare(d.c, size) }

func (d *document) RemainingMS(op *trivetpb.Op, res *trivetpb.Result) uint64 {
	return d.c.resultRemainingMS(op, res)
}

// Spill sends the buffered output if it is enough for a chunk. It must be called between pieces. It returns
// false if the document has failed, because of a write error or a lack of memory.
func (d *document) Spill() bool {
	if len(d.Buf.B) >= encode.PieceBytes && d.full() {
		d.flush()
	}
	return d.err == nil
}

func (d *document) full() bool { return d.memory.full(d.c, d.Buf.B, d.chunkBytes) }

func (d *document) flush() {
	if d.err != nil {
		return
	}
	if p := d.memory.cover(d.c, d.Buf.B); p != nil {
		d.err, d.Buf.B = p, nil
		return
	}
	d.c.stopMeter()
	defer d.c.startMeter()
	if !d.c.started {
		d.c.header()
		d.c.set("Content-Type", d.MediaType)
		d.c.writeHead(d.status)
	}
	// The deadline grows with the size of the chunk, so that a slow caller is not cut off because
	// its chunks are larger.
	chunks, began := max(1, len(d.Buf.B)/encode.SpillBytes), time.Now()
	d.c.setWriteDeadline(began.Add(time.Duration(chunks) * d.c.srv.cfg.WriteTimeout))
	d.err = d.c.writeAtOnce(d.Buf.B)
	d.c.asLong().excused += time.Since(began)
	d.Buf.B = d.Buf.B[:0]
}

// end sends the rest and releases the document, which must not be used afterwards.
func (d *document) end() {
	defer d.release()
	if d.c.started {
		d.flush()
	}
	p, overloaded := d.err.(*trivetpb.Problem)
	switch {
	case !d.c.started && overloaded:
		d.c.writeProblem(p)
	case !d.c.started:
		d.c.respondWith(&d.memory, d.status, d.MediaType, d.Buf.B)
	case overloaded && d.MediaType == media.NDJSON:
		_ = d.c.write(encode.AppendErrorLine(d.Buf.B, p)) // after the lines that were not sent yet
	case overloaded:
		panic(http.ErrAbortHandler) // so that the response does not look complete
	}
}

// respondJSON responds with a document of package apijson whose size is bounded.
func (c *call) respondJSON(status int, doc any) {
	c.respond(status, media.JSON, append(apijson.Marshal(doc), '\n'))
}

// respondNotModified responds with 304 Not Modified.
func (c *call) respondNotModified() {
	c.header()
	c.writeHead(http.StatusNotModified)
}
