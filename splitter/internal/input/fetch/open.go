package fetch

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"

	"weir/proxy/sys/textfile"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
)

// A StreamFormat is a kind of live stream that can be found at an HTTP URL.
type StreamFormat struct {
	// Matches reports whether a response is of this format.
	Matches func(*ProbedResponse) bool
	// Open returns a source for the response once its tracks are known. ctx limits only the opening. The source must
	// call ProbedResponse.Cancel when it closes.
	Open func(ctx context.Context, res *ProbedResponse) (live.Source, error)
	// IsContinuous reports that the one response carries all the media.
	IsContinuous bool
}

// A ProbedResponse is the first HTTP response from a source's URL, with the first bytes of its body for detecting the
// format.
type ProbedResponse struct {
	*http.Response
	Reader *bufio.Reader // reads the body from its start
	Head   []byte        // the first bytes of the body; valid until Reader is read

	Client  *SourceHTTPClient
	Context context.Context // for further requests; it lasts until Cancel is called
	Cancel  func()          // ends all requests of the source, and closes its connections
}

// IsSDP reports whether the body is an SDP file.
func (r *ProbedResponse) IsSDP() bool { return bytes.HasPrefix(textfile.Clean(r.Head), []byte("v=0")) }

// IsFLV reports whether the body is FLV.
func (r *ProbedResponse) IsFLV() bool { return bytes.HasPrefix(r.Head, []byte("FLV\x01")) }

// Open requests the URL of the client's link, and opens the first format that matches the response. The content
// decides, because file extensions and content types are often wrong.
func Open(ctx context.Context, c *SourceHTTPClient, formats []StreamFormat) (live.Source, error) {
	return open(ctx, c, formats, func(ctx context.Context) (*http.Response, *bufio.Reader, error) {
		return c.getStream(ctx, c.Link.URL)
	})
}

// A getFunc requests a source's stream, and also returns a reader of the body.
type getFunc func(context.Context) (*http.Response, *bufio.Reader, error)

func open(ctx context.Context, c *SourceHTTPClient, formats []StreamFormat, get getFunc) (_ live.Source, err error) {
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	res := &ProbedResponse{Client: c, Context: lasting, Cancel: func() {
		cancel()
		c.HTTP.CloseIdleConnections()
	}}
	defer func() {
		if err != nil {
			res.Cancel()
		}
	}()
	defer context.AfterFunc(ctx, res.Cancel)()
	if res.Response, res.Reader, err = get(lasting); err != nil {
		if ctx.Err() != nil && c.inHandshake.Load() { // a server without TLS waits for the end of an HTTP request
			return nil, fmt.Errorf(
				"no response to the TLS handshake; if the server has no TLS, use http://: %w", ctx.Err())
		}
		return nil, PreferTimeout(ctx, err)
	}
	res.Head, err = sniff(res.Response, res.Reader)
	for _, f := range formats {
		if !f.Matches(res) {
			continue
		}
		if f.IsContinuous && c.OnMayBurst != nil {
			c.OnMayBurst()
		}
		return f.Open(ctx, res)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, PreferTimeout(ctx, err)
	}
	if err := textfile.CheckEncoding(res.Head); err != nil {
		return nil, live.BadSourcef("%v", err)
	}
	return nil, live.BadSourcef(
		"unsupported format, want MPEG-TS, HLS, FLV, Icecast or SDP: the response starts with %.16q", res.Head)
}

// sniffSize is how many bytes of a body are read to recognize its format.
const sniffSize = 1 << 10

// IsFile reports whether the body has a finite length. Some live servers declare a length larger than any file, or
// the largest that fits in 32 bits.
func (r *ProbedResponse) IsFile() bool {
	isEndless := r.ContentLength >= 1<<40 || r.ContentLength == math.MaxInt32 || r.ContentLength == math.MaxUint32
	return r.ContentLength >= 0 && !isEndless
}

// PreferTimeout returns the error of ctx if it is done, since err is then only a consequence. Otherwise it returns err.
func PreferTimeout(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("no media received: %w", ctx.Err())
	}
	return err
}

// sniff returns the start of a body without consuming it. If the headers declare audio, it waits for only four bytes: a
// 32 kbit/s station takes 250 ms to send sniffSize bytes, which would delay its first listener.
func sniff(res *http.Response, body *bufio.Reader) ([]byte, error) {
	head, err := body.Peek(4)
	text := !slices.ContainsFunc(head, func(c byte) bool { return c < '\t' || c >= 0x80 }) ||
		bytes.HasPrefix(head, []byte("\ufeff"))
	if err == nil && IsLabeledAudio(res) && !text && head[0] != tsrtp.SyncByte {
		return head, nil
	}
	return body.Peek(sniffSize)
}

// IsLabeledAudio reports whether the response headers declare an audio stream.
func IsLabeledAudio(res *http.Response) bool {
	return strings.HasPrefix(res.Header.Get("Content-Type"), "audio/") || res.Header.Get("Icy-Name") != ""
}
