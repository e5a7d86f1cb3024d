package origin

import (
	"bytes"
	"errors"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"time"

	"weir/passthrough/internal/httpclient"
	"weir/proxy"
	"weir/proxy/format/manifesturi"
	"weir/proxy/format/playlist"
	"weir/proxy/traffic/manifest"
)

// The URIs of a manifest are rewritten as it arrives from its origin, and thus once per fill, and in every mode. It
// keeps its validators, because one version always gives the same result.

const (
	// maxShortManifest is the size of a manifest that any response may buffer.
	maxShortManifest = 64 << 10
	// longManifestMemory bounds the buffers of all longer ones together.
	longManifestMemory = 128 << 20
)

var errManifestMemory = &proxy.Refusal{
	Reason: proxy.Full, RetryAfter: time.Second, Err: errors.New("too many long manifests are being rewritten"),
}

// withReadableCodings returns h, or a copy that accepts no other content coding than gzip.
func withReadableCodings(h http.Header) http.Header {
	accepted := h.Get("Accept-Encoding")
	if accepted == "" || accepted == "gzip" {
		return h
	}
	h = maps.Clone(h)
	h.Set("Accept-Encoding", "identity")
	for coding := range strings.SplitSeq(accepted, ",") {
		if strings.TrimSpace(coding) == "gzip" {
			h.Set("Accept-Encoding", "gzip")
		}
	}
	return h
}

// mayHaveManifest reports whether the response is worth a look at its first bytes.
func (hr *httpRouter) mayHaveManifest(x *exchange) bool {
	path := x.req.URL.Path
	hasFile := x.res.StatusCode == http.StatusOK || x.res.StatusCode == http.StatusPartialContent
	if !hasFile || !isGetOrHead(x.req) || !playlist.MayBeManifest(path) {
		return false
	}
	if manifest.IsDeclared(path, x.res.Header) || x.isPatch() || hr.streams.IsManifest(path) {
		return true
	}
	// Any other body may be a stream or a download, which must not wait.
	isShort := x.res.ContentLength > int64(playlist.HeadSize) && x.res.ContentLength <= maxShortManifest
	return isShort && playlist.Of(path) == playlist.Unknown && manifest.IsPossible(path, x.res.Header) && x.isReadable()
}

// isReadable reports whether the response has a whole file, in a coding that the edge can decode.
func (x *exchange) isReadable() bool {
	return manifest.CanDecode(x.coding()) && x.req.Method == http.MethodGet && manifest.IsWhole(x.res)
}

// readManifest makes the URIs in the response lead to the edge, if it is a manifest. It returns the text of one that it
// has buffered. Unless needsText is set, a playlist of unknown length is not waited for. If timeout is not zero, a read
// that blocks for that long fails.
func (hr *httpRouter) readManifest(x *exchange, needsText bool, timeout time.Duration) (text []byte, err error) {
	hr.uplink.Streams.NoteResponse(x.req.URL.Path, x.res)
	if !hr.mayHaveManifest(x) {
		return nil, nil
	}
	if !x.isReadable() {
		return nil, hr.refetchManifest(x, timeout)
	}
	kind, err := x.recognize(timeout)
	if err != nil || !needsText && hr.rewriteByLine(x, kind) {
		return nil, err
	}
	text, _, err = hr.rewriteManifest(x, kind, timeout)
	return text, err
}

// recognize returns the kind of a readable body. A patch counts as an MPD.
func (x *exchange) recognize(timeout time.Duration) (playlist.Kind, error) {
	body, ok := x.res.Body.(*httpclient.Body)
	switch {
	case !ok || !x.isReadable():
		return playlist.Unknown, nil
	case x.isPatch():
		return playlist.MPD, nil
	}
	return manifest.Recognize(func(n int) ([]byte, error) { return body.Peek(n, timeout) })
}

// rewriteByLine rewrites an uncompressed playlist of unknown length while it is read, and reports whether the response
// is one.
func (hr *httpRouter) rewriteByLine(x *exchange, kind playlist.Kind) bool {
	if kind != playlist.Playlist || x.res.ContentLength >= 0 || manifest.IsGzip(x.coding()) {
		return false
	}
	isHLS, captured := false, *x // a copy, so that the exchanges of other responses stay off the heap
	x.res.Body.(*httpclient.Body).ReplaceLines(func(line []byte) []byte {
		isHLS = isHLS || hasHLSTag(line)
		if isHLS && captured.mayRewrite(line) {
			return captured.rewriteHLS(line)
		}
		return line
	})
	dropByteHeaders(x.res.Header)
	return true
}

// refetchManifest requests all of a manifest that is not readable, and makes that the response if it is rewritten. A
// range of the original, or its length in the response to HEAD, would then be wrong.
func (hr *httpRouter) refetchManifest(x *exchange, timeout time.Duration) error {
	req := x.req.Clone(x.out.Context())
	req.Method, req.Body, req.ContentLength, req.Header = http.MethodGet, nil, 0, withReadableCodings(req.Header)
	req.Header.Del("Range")
	again := *x
	again.req, again.out = req, hr.originRequest(req.Context(), req, x.o)
	whole, err := hr.follow(again, httpclient.Limits{Hard: timeout})
	if err != nil {
		return err
	}
	kind, err := whole.recognize(timeout)
	isChanged := false
	if err == nil {
		_, isChanged, err = hr.rewriteManifest(&whole, kind, timeout)
	}
	if isChanged {
		x.res, whole.res = whole.res, x.res
	}
	whole.res.Body.Close() //nolint:errcheck // the response is discarded
	if isChanged && x.req.Method == http.MethodHead {
		x.res.Body.Close() //nolint:errcheck // it is in memory
		x.res.Body = http.NoBody
	}
	return err
}

// rewriteManifest buffers and rewrites a manifest of the given kind, and returns its text. It leaves any other response
// as it is.
func (hr *httpRouter) rewriteManifest(
	x *exchange, kind playlist.Kind, timeout time.Duration,
) (text []byte, isChanged bool, err error) {
	if !kind.IsManifest() {
		return nil, false, nil
	}
	body := x.res.Body.(*httpclient.Body)
	data, hasMemory, err := hr.bufferManifest(x, body, timeout)
	if err != nil {
		return nil, false, err
	}
	text, isWhole := hr.gzipped.decode(x, data)
	switch {
	case isWhole && hasMemory:
	case hr.rewriteByLine(x, kind), x.rewrite(text) == nil:
		return nil, false, nil
	case !hasMemory:
		return nil, false, errManifestMemory
	default:
		x.res.Header.Add("Weir-Warning", "the manifest is too long to lead its URLs to the edge")
		return nil, false, nil
	}
	if rewritten := x.rewrite(text); rewritten != nil {
		text, data = rewritten, hr.gzipped.encode(x, rewritten)
		isChanged = true
		describeWhole(x.res, len(data))
	}
	body.Replace(data)
	hr.uplink.NoteManifest(x.req.URL.Path, text)
	return text, isChanged, nil
}

// bufferManifest reads ahead up to one byte more than manifest.MaxSize. Without memory for that, it returns only the
// start of the manifest.
func (hr *httpRouter) bufferManifest(
	x *exchange, body *httpclient.Body, timeout time.Duration,
) (data []byte, hasMemory bool, err error) {
	data, err = body.Peek(maxShortManifest+1, timeout)
	if err != nil || len(data) <= maxShortManifest {
		return data, true, err
	}
	size := int64(manifest.MaxSize)
	if x.res.ContentLength > 0 {
		size = min(size, x.res.ContentLength)
	}
	if !hr.manifestMemory.TryAcquire(size) {
		return data, false, nil
	}
	body.AfterClose(func() { hr.manifestMemory.Release(size) })
	data, err = body.Peek(manifest.MaxSize+1, timeout)
	return data, true, err
}

// rewrite returns a manifest with its URIs replaced, or nil if none changes.
func (x *exchange) rewrite(text []byte) []byte {
	if !x.mayRewrite(text) {
		return nil
	}
	result := text
	switch kind, _ := playlist.Sniff(text); {
	case x.isPatch():
		result = manifesturi.ReplaceInPatch(text, x.localURI)
	case kind == playlist.MPD:
		result = manifesturi.ReplaceInMPD(manifesturi.DropLocation(text, x.isOwnURL), x.localURI)
	case kind == playlist.Playlist && hasHLSTag(text):
		result = x.rewriteHLS(text)
	}
	if bytes.Equal(result, text) {
		return nil
	}
	return result
}

// hasHLSTag distinguishes HLS from an M3U list of channels, whose players need absolute URLs.
func hasHLSTag(text []byte) bool { return bytes.Contains(text, []byte("#EXT-X-")) }

func (x *exchange) rewriteHLS(lines []byte) []byte {
	return manifesturi.ReplaceInHLS(lines, func(uri string) string { return x.localURI(uri, manifesturi.Document) })
}

func (x *exchange) isPatch() bool {
	return manifesturi.IsPatch(x.req.URL.Path, x.res.Header.Get("Content-Type"))
}

func (x *exchange) coding() string { return x.res.Header.Get("Content-Encoding") }

// describeWhole makes res the 200 response for a rewritten body of the given size.
func describeWhole(res *http.Response, size int) {
	res.StatusCode, res.Status, res.ContentLength, res.TransferEncoding = http.StatusOK, "200 OK", int64(size), nil
	res.Header.Set("Content-Length", strconv.Itoa(size))
	dropByteHeaders(res.Header)
}

// dropByteHeaders removes the headers that hold only for the original bytes.
func dropByteHeaders(h http.Header) {
	for _, name := range []string{"Content-Range", "Accept-Ranges", "Content-Md5", "Content-Digest", "Repr-Digest"} {
		h.Del(name)
	}
}
