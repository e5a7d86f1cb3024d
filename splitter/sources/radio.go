package sources

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/sdp"
	"weir/splitter/internal/format/icy"
)

// maxPlaylist is how long a list of stations may be, in bytes.
const maxPlaylist = 64 << 10

var (
	listTypes = regexp.MustCompile(`(?i)mpegurl|x-scpls|pls\+xml`)
	entryForm = regexp.MustCompile(`(?im)^(?:file\d+=)?\s*(https?://\S+)`)
)

// listed is where a station is, if an answer is only a list of such places (M3U, PLS): the first of them. HLS has other lines.
func listed(res *http.Response, body *bufio.Reader) *url.URL {
	head, _ := beginning(res, body)
	head = bytes.TrimPrefix(head, []byte("\ufeff"))
	text := bytes.HasPrefix(head, []byte("#EXTM3U")) || bytes.HasPrefix(bytes.ToLower(head), []byte("[playlist]")) || bytes.HasPrefix(head, []byte("http"))
	if !text && !listTypes.MatchString(res.Header.Get("Content-Type")) || bytes.Contains(head, []byte("#EXT-X-")) {
		return nil
	}
	list, _ := body.Peek(maxPlaylist) // all, as a rule
	if m := entryForm.FindSubmatch(list); m != nil {
		if u, err := res.Request.URL.Parse(string(m[1])); err == nil {
			return u
		}
	}
	return nil
}

// beginning is as much of an answer as tells what it is. Of sound that says so a few bytes do: a station of 32 kbit/s takes a quarter
// of a second to send more, and somebody waits to hear it.
func beginning(res *http.Response, body *bufio.Reader) ([]byte, error) {
	head, err := body.Peek(4)
	text := !slices.ContainsFunc(head, func(c byte) bool { return c < '\t' || c >= 0x80 }) || bytes.HasPrefix(head, []byte("\ufeff"))
	if err == nil && IsLabeledAudio(res) && !text && head[0] != SyncByte {
		return head, nil
	}
	return body.Peek(recognized)
}

// saysSound reports whether a server calls an answer sound.
func IsLabeledAudio(res *http.Response) bool {
	return strings.HasPrefix(res.Header.Get("Content-Type"), "audio/") || res.Header.Get("Icy-Name") != ""
}

// A radio is a station that plays.
type radio struct {
	*icy.Reader
	seam *icy.ResumeState
	end  func()
}

// isSound reports whether an answer may be a station.
func isSound(res *http.Response) bool {
	media, _, _ := mime.ParseMediaType(res.Header.Get("Content-Type"))
	return IsLabeledAudio(res) || media == "application/ogg" || media == "" || media == "application/octet-stream"
}

// openRadio reads until it is known what the station sends. end ends the answer.
func openRadio(res *http.Response, body io.Reader, end func()) (Source, error) {
	if IsFile(res) && res.Header.Get("Icy-Name") == "" {
		return nil, BadSourcef("it is a file of %d bytes, not a station", res.ContentLength)
	}
	s, err := icy.Open(res.Header, body)
	if errors.Is(err, icy.ErrFormat) {
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: err}
	}
	if err != nil {
		return nil, fmt.Errorf("the station sends nothing to hear: %w", err)
	}
	return &radio{s, &icy.ResumeState{}, end}, nil
}

// Description implements Source.
func (r *radio) Description() *sdp.Session { return r.About }

// Follow implements Follower.
func (r *radio) Follow(before Follower) {
	if b, ok := before.(*radio); ok {
		r.seam = b.seam
	}
}

// Run implements Source.
func (r *radio) Run(ctx context.Context, to Sink) error {
	defer context.AfterFunc(ctx, r.end)()
	err := r.Reader.Run(ctx, r.seam, to)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("the station has ended: %w", err)
}

// Close implements Source. What the next life needs stays.
func (r *radio) Close() {
	r.end()
	r.Reader, r.end = nil, func() {}
}
