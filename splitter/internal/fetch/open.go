package fetch

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"weir/proxy/textfile"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/internal/live"
)

// A Format is a kind of live stream that can be found at an HTTP URL.
type Format struct {
	// Matches reports whether a response is of this format.
	Matches func(*Response) bool
	// Open returns once the tracks are known; ctx bounds only that. The source must call Response.Cancel when it closes.
	Open func(ctx context.Context, res *Response) (live.Source, error)
}

// A Response is the first response of a source, with the start of its body.
type Response struct {
	*http.Response
	Reader *bufio.Reader // reads the body from its start
	Head   []byte        // the first bytes of the body; valid until Reader is read

	Client  *Client
	Context context.Context // for further requests; it lasts until Cancel is called
	Cancel  func()          // ends all requests of the source, and closes its connections
}

// IsSDP reports whether the body is an SDP file.
func (r *Response) IsSDP() bool { return bytes.HasPrefix(textfile.Clean(r.Head), []byte("v=0")) }

// Open requests the URL of the client's link, and opens the first format that matches the response. The content
// decides, because file extensions and content types are often wrong.
func Open(ctx context.Context, c *Client, formats []Format) (_ live.Source, err error) {
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	res := &Response{Client: c, Context: lasting, Cancel: func() {
		cancel()
		c.HTTP.CloseIdleConnections()
	}}
	defer func() {
		if err != nil {
			res.Cancel()
		}
	}()
	defer context.AfterFunc(ctx, res.Cancel)()
	if res.Response, res.Reader, err = c.getStream(lasting, c.Link.URL); err != nil {
		if ctx.Err() != nil && c.inHandshake.Load() { // a server without TLS waits for the end of an HTTP request
			return nil, fmt.Errorf("the server does not answer in TLS; if it has none, the URL begins with http://: %w", ctx.Err())
		}
		return nil, PreferTimeout(ctx, err)
	}
	res.Head, err = sniff(res.Response, res.Reader)
	for _, f := range formats {
		if f.Matches(res) {
			return f.Open(ctx, res)
		}
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, PreferTimeout(ctx, err)
	}
	return nil, live.BadSourcef("what comes is no MPEG-TS: it begins with %.16q", res.Head)
}

// recognized is how many bytes of an answer are looked at to see what it is.
const sniffSize = 1 << 10

// isFile reports whether an answer has an end. Some servers say of what has none that it is longer than any file.
func (r *Response) IsFile() bool { return r.ContentLength >= 0 && r.ContentLength < 1<<40 }

// maxLists is how many lists lead from one to the next at most.
const maxListDepth = 3

// find asks for a URL, and for what it leads to where it is a list of stations.
func (w *Client) getStream(ctx context.Context, u *url.URL) (res *http.Response, body *bufio.Reader, err error) {
	for range maxListDepth {
		if res, err = w.Get(ctx, u, nil); err != nil {
			return nil, nil, err
		}
		body = bufio.NewReaderSize(res.Body, maxListSize)
		if u = firstListEntry(res, body); u == nil {
			return res, body, nil
		}
		res.Body.Close() //nolint:errcheck // it has been read
	}
	return nil, nil, live.BadSourcef("lists lead to lists")
}

// inTime prefers the end of a context to what has come of that.
func PreferTimeout(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("no stream comes: %w", ctx.Err())
	}
	return err
}

// maxPlaylist is how long a list of stations may be, in bytes.
const maxListSize = 64 << 10

var (
	listTypes = regexp.MustCompile(`(?i)mpegurl|x-scpls|pls\+xml`)
	listEntry = regexp.MustCompile(`(?im)^(?:file\d+=)?\s*(https?://\S+)`)
)

// listed is where a station is, if an answer is only a list of such places (M3U, PLS): the first of them. HLS has other lines.
func firstListEntry(res *http.Response, body *bufio.Reader) *url.URL {
	head, _ := sniff(res, body)
	head = bytes.TrimPrefix(head, []byte("\ufeff"))
	text := bytes.HasPrefix(head, []byte("#EXTM3U")) || bytes.HasPrefix(bytes.ToLower(head), []byte("[playlist]")) || bytes.HasPrefix(head, []byte("http"))
	if !text && !listTypes.MatchString(res.Header.Get("Content-Type")) || bytes.Contains(head, []byte("#EXT-X-")) {
		return nil
	}
	list, _ := body.Peek(maxListSize) // all, as a rule
	if m := listEntry.FindSubmatch(list); m != nil {
		if u, err := res.Request.URL.Parse(string(m[1])); err == nil {
			return u
		}
	}
	return nil
}

// beginning is as much of an answer as tells what it is. Of sound that says so a few bytes do: a station of 32 kbit/s takes a quarter
// of a second to send more, and somebody waits to hear it.
func sniff(res *http.Response, body *bufio.Reader) ([]byte, error) {
	head, err := body.Peek(4)
	text := !slices.ContainsFunc(head, func(c byte) bool { return c < '\t' || c >= 0x80 }) || bytes.HasPrefix(head, []byte("\ufeff"))
	if err == nil && IsLabeledAudio(res) && !text && head[0] != tsrtp.SyncByte {
		return head, nil
	}
	return body.Peek(sniffSize)
}

// saysSound reports whether a server calls an answer sound.
func IsLabeledAudio(res *http.Response) bool {
	return strings.HasPrefix(res.Header.Get("Content-Type"), "audio/") || res.Header.Get("Icy-Name") != ""
}
