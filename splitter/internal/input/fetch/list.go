package fetch

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"go.uber.org/zap"

	"weir/proxy/config/m3u"
	"weir/proxy/sys/textfile"
	"weir/splitter/internal/live"
)

const (
	maxListDepth = 3        // how many M3U or PLS lists are followed when one points to another
	maxListSize  = 64 << 10 // how much of a list is read, in bytes
)

// A listEntry is the first entry of an M3U or PLS list that a source's URL leads to.
type listEntry struct {
	url    *url.URL
	header map[string]string
	others int // the further entries in the first maxListSize bytes of an M3U list
}

// allows reports whether one of the entry's headers may be sent to u.
func (e *listEntry) allows(name string, u *url.URL) bool {
	return slices.Contains(publicHeaders, name) ||
		strings.EqualFold(u.Hostname(), e.url.Hostname()) && (u.Scheme == "https" || e.url.Scheme == "http")
}

func (e *listEntry) addHeaders(req *http.Request) {
	for name, value := range e.header {
		if e.allows(name, req.URL) {
			req.Header.Set(name, value)
		}
	}
}

// getStream requests a URL. If the response is a list, it follows the first entry.
func (hc *SourceHTTPClient) getStream(
	ctx context.Context, u *url.URL,
) (res *http.Response, body *bufio.Reader, err error) {
	for range maxListDepth {
		if res, err = hc.Get(ctx, u, nil); err != nil {
			return nil, nil, err
		}
		body = bufio.NewReaderSize(res.Body, maxListSize)
		e := firstListEntry(res, body)
		if e.url == nil {
			return res, body, nil
		}
		res.Body.Close() //nolint:errcheck // the list has been read
		if e.others > 0 && hc.Log != nil {
			hc.Log.Warn("the source is an M3U list, and only its first entry plays; use -m3u to import all channels",
				zap.Int("ignored_at_least", e.others))
		}
		if u = e.url; e.header != nil {
			hc.entry = e
		}
	}
	return nil, nil, live.BadSourcef("too many nested station lists")
}

var (
	listTypes = regexp.MustCompile(`(?i)mpegurl|x-scpls|pls\+xml`)
	listStart = regexp.MustCompile(`^\s*(#EXTM3U|#EXTINF|(?i:\[playlist\])|http)`)
	entryURL  = regexp.MustCompile(`(?i)^(file\d+=)?\s*(https?://\S+)`) // PLS has the prefix
)

// firstListEntry returns the first HTTP entry of a list. Its URL is nil if the response is something else, such as an
// HLS playlist.
func firstListEntry(res *http.Response, body *bufio.Reader) (first listEntry) {
	head, _ := sniff(res, body)
	head = textfile.Clean(head)
	if !listStart.Match(head) && !listTypes.MatchString(res.Header.Get("Content-Type")) ||
		bytes.Contains(head, []byte("#EXT-X-")) {
		return first
	}
	list, _ := body.Peek(maxListSize) // a shorter list returns an error along with its content
	for entries := m3u.NewReader(bytes.NewReader(list)); ; {
		e, err := entries.Next()
		switch m := entryURL.FindStringSubmatch(e.URL); {
		case errors.Is(err, m3u.ErrHLS):
			return listEntry{}
		case err != nil:
			return first
		case m != nil && first.url == nil:
			first.url, _ = url.Parse(m[2]) // nil if it is invalid
			first.header = e.Header
		case e.HasInfo || m != nil && m[1] == "": // the further entries of a PLS list are mirrors
			first.others++
		}
	}
}
