package fetch

import (
	"bufio"
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/splitter/internal/live"
)

// IsShareable reports whether the header of a response allows it to be a live stream that is the same for all viewers.
func IsShareable(h http.Header) bool { return !IsPrivate(h) && IsShareableUnlessPrivate(h) }

// IsPrivate reports whether a response has the Cache-Control directive private.
func IsPrivate(h http.Header) bool { return strings.Contains(cacheControl(h), "private") }

func cacheControl(h http.Header) string {
	return strings.ToLower(strings.Join(h["Cache-Control"], ","))
}

// IsShareableUnlessPrivate is IsShareable without regard to IsPrivate.
func IsShareableUnlessPrivate(h http.Header) bool {
	has := func(name string) bool { return h[name] != nil }
	if slices.ContainsFunc([]string{"Content-Length", "Content-Encoding", "Etag", "Set-Cookie"}, has) {
		return false
	}
	if strings.Contains(cacheControl(h), "no-transform") {
		return false
	}
	for name := range strings.SplitSeq(strings.Join(h["Vary"], ","), ",") {
		switch http.CanonicalHeaderKey(strings.TrimSpace(name)) {
		case "", "Origin", "Accept-Encoding", "Icy-Metadata":
		default:
			return false
		}
	}
	return true
}

// OpenResponse is Open for a feed with a live.ResponseKey. Its viewers expect the response at that very URL, so it
// follows no redirect or list. A response that it cannot use says nothing about the origin's health or the edge's
// credentials, since viewers may still get it through the next mode.
func OpenResponse(
	ctx context.Context, c *SourceHTTPClient, formats []StreamFormat, o live.OpenSourceOptions,
) (source live.Source, err error) {
	c.HTTP.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	formats = slices.DeleteFunc(slices.Clone(formats), func(f StreamFormat) bool { return !f.IsContinuous })
	get := func(ctx context.Context) (*http.Response, *bufio.Reader, error) {
		res, body, err := c.getShareable(ctx, o.Credential)
		if err == nil && o.OnVerdict != nil {
			o.OnVerdict(verdictTTL(res.Header))
		}
		if err == nil && o.Feed != nil && o.Credential.Header() == nil { // the origin has served the edge itself
			o.Feed.WaiveListenerChecks(cachecontrol.SharedLifetime(res.Header))
		}
		return res, body, err
	}
	if o.IsCheck {
		var res *http.Response
		if res, _, err = get(ctx); err == nil {
			res.Body.Close() //nolint:errcheck // the header is the verdict
		}
	} else {
		source, err = open(ctx, c, formats, get)
	}
	refusal, isResponse := errors.AsType[*proxy.Refusal](err)
	if !isResponse {
		return source, err
	}
	reason := refusal.Reason
	if reason == proxy.OriginRefused {
		reason = proxy.Forbidden
	}
	if status, _ := errors.AsType[httpStatus](err); o.IsCheck && status >= http.StatusInternalServerError {
		reason = proxy.OriginDown // which is no verdict
	}
	return nil, &live.SourceError{Reason: reason, IsStreamOnly: true, Err: refusal.Err}
}

// getShareable is the getFunc of OpenResponse.
func (hc *SourceHTTPClient) getShareable(
	ctx context.Context, c live.Credential,
) (*http.Response, *bufio.Reader, error) {
	u := *hc.Link.URL
	u.RawQuery = c.Key().OriginQuery()
	res, err := hc.Get(ctx, &u, c.Header())
	if err != nil {
		return nil, nil, err
	}
	body := bufio.NewReaderSize(res.Body, maxListSize)
	isVideoWithTitles := res.Header["Icy-Metaint"] != nil && !HasAudioType(res.Header)
	if isVideoWithTitles || !IsShareable(res.Header) {
		res.Body.Close() //nolint:errcheck // the body is not needed
		return nil, nil, live.BadSourcef("the response's header does not allow viewers to share it")
	}
	return res, body, nil
}

// verdictTTL returns how long a response with the header h admits further viewers (RFC 9111 §5.2.2.9 and §5.2.2.10).
func verdictTTL(h http.Header) time.Duration {
	if left, err := time.ParseDuration(h.Get(live.VerdictHeader)); err == nil {
		return left
	}
	ttl := live.VerdictTTL
	for directive := range strings.SplitSeq(cacheControl(h), ",") {
		switch name, value, _ := strings.Cut(strings.TrimSpace(directive), "="); name {
		case "public":
			ttl = live.UnlimitedTTL
		case "s-maxage":
			seconds, _ := strconv.ParseUint(value, 10, 31) // 0 if it is invalid
			return max(time.Duration(seconds)*time.Second, live.VerdictTTL)
		}
	}
	return ttl
}

// HasAudioType reports whether the Content-Type in h is that of a radio station.
func HasAudioType(h http.Header) bool {
	kind := h.Get("Content-Type")
	return strings.HasPrefix(kind, "audio/") || kind == "application/ogg"
}
