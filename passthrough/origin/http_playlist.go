package origin

import (
	"bufio"
	"bytes"
	"cmp"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/playlist"
)

// mostScanned is how long a playlist may be, in bytes, to be read whole and
// compared; a day of segments of 6 s is 1 MB. Longer ones pass as they are.
const maxScannedBytes = 1 << 20

// A scannedBody is a playlist that has been read whole.
type playlistBody struct {
	*bytes.Reader
	info playlistInfo
	text []byte
}

// Close implements io.Closer.
func (playlistBody) Close() error { return nil }

// scanOf returns what is known of an answer's playlist, if it is a live one that
// can be compared.
func playlistInfoOf(res *http.Response) (s playlistInfo, ok bool) {
	body, ok := res.Body.(*playlistBody)
	if ok {
		s = body.info
	}
	return s, ok
}

// read reads an answer whole if it is a playlist that is to be compared. An error
// is the origin's, and another may be asked.
func (rr *retryRequest) scanResponse(o *origin, out *http.Request, res *http.Response, watched bool) error {
	if rr.stream == nil || !rr.stream.compare || !canCompare(res) {
		return nil
	}
	quiet := time.Duration(0)
	switch {
	case watched && rr.stream.blocking: // it may have said hello already, and be held back
		quiet = maxStallTimeout
	case watched:
		quiet = min(max(minStallTimeout, stallFactor*time.Duration(o.bodyLatency.ns.Load())), maxStallTimeout)
	default: // the viewer has no header yet
		quiet = rr.hardTimeout
	}
	err := readPlaylist(res, quiet)
	if err != nil {
		res.Body.Close() //nolint:errcheck // it is broken
		return rr.b.reportError(out.Context(), o, err)
	}
	return nil
}

// canCompare goes by what is said of an answer. Encoded ones are not decoded, and
// one that is made for one viewer says nothing of those of others.
func canCompare(res *http.Response) bool {
	h := res.Header
	return res.StatusCode == http.StatusOK && res.ContentLength <= maxScannedBytes && h.Get("Set-Cookie") == "" &&
		slices.Contains([]string{"", "identity"}, strings.ToLower(h.Get("Content-Encoding"))) &&
		!strings.Contains(strings.ToLower(h.Get("Cache-Control")), "private")
}

// readPlaylist makes the body of an answer one that has been read, if it is a
// media playlist of no more than mostScanned bytes; else it leaves it as it was.
// Silence for as long as quiet is an error, if that is not 0.
func readPlaylist(res *http.Response, quiet time.Duration) error {
	src, ok := res.Body.(*responseBody)
	if !ok {
		return nil
	}
	inner := src.ReadCloser
	watch := &timeoutReader{Reader: inner, timeout: quiet}
	if quiet > 0 {
		watch.request = src.inflightRequest
	}
	r := bufio.NewReaderSize(watch, playlist.HeadSize)
	head, err := r.Peek(playlist.HeadSize)
	if err != nil && err != io.EOF {
		src.end()
		return src.wrapErr(err)
	}
	src.ReadCloser = prefixedBody{r, inner}
	if !playlist.IsHLS(head) {
		watch.request = nil
		return nil
	}
	text, err := io.ReadAll(io.LimitReader(src, maxScannedBytes+1))
	if err != nil {
		return err
	}
	s, ok := scanPlaylist(text)
	if len(text) > maxScannedBytes || !ok {
		watch.request = nil
		src.ReadCloser = prefixedBody{io.MultiReader(bytes.NewReader(text), r), inner}
		return nil
	}
	src.Close() //nolint:errcheck // it was read to its end
	res.Body = &playlistBody{bytes.NewReader(text), s, text}
	return nil
}

// A partRead is a body of which something has been read ahead.
type prefixedBody struct {
	io.Reader
	io.Closer
}

// A watchedReader breaks its call off when a read takes too long.
type timeoutReader struct {
	io.Reader
	request *inflightRequest // nil: nobody watches
	timeout time.Duration
}

func (w *timeoutReader) Read(p []byte) (int, error) {
	if w.request != nil {
		defer time.AfterFunc(w.timeout, w.request.timeOut).Stop()
	}
	return w.Reader.Read(p)
}

// mostTarget bounds what a playlist may say of its target duration: nobody is to
// hold on to an old one for hours.
const maxTargetDuration = time.Minute

// A position is how far a live playlist has come (RFC 8216 §4.3.3.2, §4.3.3.3).
type playlistPosition struct {
	first         uint64 // media sequence number of the first segment
	next          uint64 // of the one to come
	discontinuity uint64
}

// before reports whether a player that knows q would be taken back by p.
func (p playlistPosition) isBefore(q playlistPosition) bool {
	return cmp.Or(cmp.Compare(p.first, q.first), cmp.Compare(p.next, q.next), cmp.Compare(p.discontinuity, q.discontinuity)) < 0
}

// A scan is what is to be known of a media playlist.
type playlistInfo struct {
	playlistPosition
	target time.Duration // mostTarget at most
	ended  bool
}

// scanPlaylist tells how far a playlist has come. ok is false for what is no media playlist, and
// for one with numbers that are none.
func scanPlaylist(text []byte) (s playlistInfo, ok bool) {
	h, err := playlist.ReadHLS(text)
	if err != nil || h.Multivariant || h.Misnumbered { // a list of variants does not advance
		return playlistInfo{}, false
	}
	return playlistInfo{playlistPosition{h.Sequence, h.Next(), h.Discontinuity}, min(h.Target, maxTargetDuration), h.Ended}, true
}

// blockingPrefix begins the names of the parameters that ask for a version of a
// playlist that is still to come, or for a part of one (RFC 8216bis §6.2.5).
const blockingPrefix = "_HLS_"

var (
	deliveryDirectives = proxy.QueryFilter{"_hls_*"}
	skipDirective      = proxy.QueryFilter{"_hls_skip"}
	// ofRequests are parameters that say who asks and when, and not for what: the same playlist
	// has other ones for each viewer. What is not among them keeps playlists apart,
	// which only forgets more than it must.
	perViewerParams = proxy.QueryFilter{"_hls_*", "token", "jwt", "sig", "signature", "hmac", "exp", "expires",
		"hdnts", "hdnea", "hdntl", "policy", "key-pair-id"}
)
