package vod

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	hls "weir/proxy/playlist"
	"weir/splitter/internal/vod/asset"
)

// Why there is nothing of a film.
var (
	errNoAsset   = errors.New("there is no such film")
	errNoSegment = errors.New("the film has no such piece")
	errChanged   = errors.New("the film has changed")
)

// newTransport is for origins that only titles name.
func newTransport() *http.Transport {
	return &http.Transport{
		DialContext:           (&net.Dialer{Timeout: 3 * time.Second, KeepAlive: 15 * time.Second}).DialContext,
		TLSHandshakeTimeout:   3 * time.Second,
		ResponseHeaderTimeout: 10 * time.Second,
		DisableCompression:    true, // ranges are of the file as it is
		MaxIdleConnsPerHost:   64,
		IdleConnTimeout:       time.Minute,
	}
}

// fromOrigin asks for a file of a film. A playlist is not for players, of which the cache would think: they get another one.
func (l *Library) proxyFile(req *http.Request, at string) (*http.Response, error) {
	res, err := l.requestOrigin(req, at)
	if err == nil && strings.Contains(strings.ToLower(res.Header.Get("Content-Type")), "mpegurl") {
		res.Header.Set("Content-Type", "application/octet-stream")
	}
	return res, err
}

func (l *Library) requestOrigin(req *http.Request, at string) (*http.Response, error) {
	u, err := url.Parse(at)
	if err != nil {
		return nil, &proxy.Refusal{Reason: proxy.NotFound, Err: err}
	}
	out := req.Clone(req.Context())
	out.URL, out.Host, out.RequestURI = u, "", ""
	out.Header.Del("Accept-Encoding") // places are those in the file as it is
	if u.Host == "" {
		return l.Upstream.RoundTrip(out)
	}
	if user := u.User; user != nil {
		password, _ := user.Password()
		out.SetBasicAuth(user.Username(), password)
		u.User = nil
	}
	res, err := l.transport.RoundTrip(out)
	if err != nil {
		if req.Context().Err() == nil {
			l.noteOriginHealth(u.Host, err)
		}
		return nil, proxy.Refused(err)
	}
	l.noteOriginHealth(u.Host, nil)
	if c := res.StatusCode; c >= 300 && c < 400 && c != http.StatusNotModified {
		res.Body.Close() //nolint:errcheck // nobody reads it
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("%s: it leads elsewhere: %s", proxy.Redact(u), res.Status)}
	}
	return res, nil
}

// heard notes whether an origin answers. The log is told once when it does not any more.
func (l *Library) noteOriginHealth(host string, err error) {
	if err == nil {
		l.downOrigins.Delete(host)
		return
	}
	if _, wasLogged := l.downOrigins.LoadOrStore(host, true); !wasLogged {
		l.log.Warn("an origin of films does not answer", zap.String("origin", host), zap.Error(err))
	}
}

// An edition is one version of a file.
type fileVersion struct {
	validator string // what the origin says of it; "" before the first answer
	size      int64  // in bytes
}

// editions are those of the files of a film that may be replaced, by their paths: its own, and playlists.
type fileVersions map[string]fileVersion

// A source reads one edition of a file as it is in the cache. It implements film.Folder for one goroutine.
type cachedFile struct {
	library        *Library
	path           string
	url            string // at the origin
	uri            string // what a playlist calls it; "" for the film's own file
	mustRevalidate bool   // what the cache has is good enough only if it was heard of lately
	versions       fileVersions
	memory         *reservation // set while the asset is being opened
	fileVersion
}

var _ asset.PlaylistFile = (*cachedFile)(nil)

// Size implements film.File.
func (f *cachedFile) Size() int64 { return f.size }

// Beside implements film.Folder. Which files a playlist names is the business of its own server alone: it must not lead this
// edge to others, which trust it.
func (f *cachedFile) Beside(uri string) (asset.File, error) {
	at, err := resolveSameOrigin(f.url, uri)
	if err != nil {
		return nil, err
	}
	if _, ok := f.versions[f.path]; !ok {
		f.versions[f.path] = f.fileVersion
	}
	path := referencedName(f.path, f.validator, uri)
	return &cachedFile{library: f.library, path: path, url: at, uri: uri, versions: f.versions, fileVersion: f.versions[path], memory: f.memory}, nil
}

// besides is the URL that a file names at the same server.
func resolveSameOrigin(at, uri string) (string, error) {
	base, err := url.Parse(at)
	if err != nil {
		return "", err
	}
	to, err := base.Parse(uri)
	if err != nil {
		return "", asset.FormatError("a name in the playlist is no URL")
	}
	if !strings.EqualFold(to.Host, base.Host) || !strings.EqualFold(to.Scheme, base.Scheme) {
		return "", asset.FormatError(fmt.Sprintf("the playlist names files of another server, %.100s", to.Host))
	}
	to.User, to.Fragment = base.User, ""
	return to.String(), nil
}

// Range implements film.File.
func (f *cachedFile) Range(ctx context.Context, from, to int64) ([]byte, error) {
	whole := f.uri != "" && from == 0 && to == asset.WholeFile
	if f.validator != "" && !whole {
		to = min(to, f.size)
	}
	if from >= to {
		return nil, nil
	}
	// It comes as another edge would: that has been let in, and takes no place.
	ctx = proxy.WithViewer(ctx, &proxy.Viewer{Peer: true, Protocol: "http", Method: http.MethodGet, Path: f.path})
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, (&url.URL{Path: f.path}).String(), http.NoBody)
	if err != nil {
		return nil, err
	}
	if !whole {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", from, to-1))
	}
	if f.mustRevalidate {
		req.Header.Set("Cache-Control", "max-age="+strconv.Itoa(int(playlistTTL/time.Second)))
	}
	res, err := f.library.cache.RoundTrip(req)
	if err != nil {
		return nil, proxy.Refused(err)
	}
	defer res.Body.Close() //nolint:errcheck // read from only
	if whole && res.StatusCode == http.StatusOK {
		return f.readAll(res)
	}
	skip, err := f.checkResponse(res, from)
	if err != nil {
		return nil, err
	}
	if _, err := io.CopyN(io.Discard, res.Body, skip); err != nil {
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: err}
	}
	size := max(0, min(to, f.size)-from)
	if err := f.memory.charge(size); err != nil {
		return nil, err
	}
	data := make([]byte, size)
	if _, err := io.ReadFull(res.Body, data); err != nil {
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("read %d bytes at %d: %w", len(data), from, err)}
	}
	return data, nil
}

// all reads a whole file. Its server need not say how long it is.
func (f *cachedFile) readAll(res *http.Response) ([]byte, error) {
	var b bytes.Buffer
	if n := res.ContentLength; n > 0 {
		b.Grow(int(min(n, asset.WholeFile)) + bytes.MinRead)
	}
	n, err := b.ReadFrom(chargedReader{io.LimitReader(res.Body, asset.WholeFile+1), f.memory})
	if err != nil {
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("read %s: %w", asset.DisplayName(f.uri), err)}
	}
	if n > asset.WholeFile {
		return nil, asset.FormatError(fmt.Sprintf("%s has more than %d MiB", asset.DisplayName(f.uri), asset.WholeFile>>20))
	}
	err = f.checkVersion(res, max(n, res.ContentLength))
	if err == nil && f.versions != nil && hls.IsHLS(b.Bytes()) {
		f.versions[f.path] = f.fileVersion
	}
	return b.Bytes(), err
}

// maxSkip is how much is read in vain where an origin gives no ranges.
const maxSkip = 4 << 20

// look learns from an answer how large the film is, and whether it is still the same. It returns how much comes before what was
// asked for.
func (f *cachedFile) checkResponse(res *http.Response, from int64) (skip int64, err error) {
	size, at := res.ContentLength, int64(0)
	switch res.StatusCode {
	case http.StatusPartialContent:
		var last int64
		if _, err := fmt.Sscanf(res.Header.Get("Content-Range"), "bytes %d-%d/%d", &at, &last, &size); err != nil || at != from {
			return 0, &proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("asked for bytes from %d, got Content-Range %q", from, res.Header.Get("Content-Range"))}
		}
	case http.StatusOK:
		if n, err := fmt.Sscan(res.Header.Get("Content-Length"), &size); n == 0 || err != nil {
			return 0, asset.FormatError("its origin does not say how long it is")
		}
		if skip = from; skip > maxSkip {
			return 0, asset.FormatError("its origin gives no ranges of it: a film of this size needs a server that does, such as nginx")
		}
	case http.StatusRequestedRangeNotSatisfiable:
		if strings.HasSuffix(res.Header.Get("Content-Range"), "/0") {
			return 0, asset.FormatError("the file is empty")
		}
		return 0, errChanged
	case http.StatusNotFound, http.StatusGone:
		if f.uri != "" {
			return 0, asset.FormatError(asset.DisplayName(f.uri) + " is missing at its origin")
		}
		return 0, errNoAsset
	case http.StatusServiceUnavailable:
		return 0, &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: 5 * time.Second, Err: statusError(res)}
	case http.StatusGatewayTimeout:
		return 0, &proxy.Refusal{Reason: proxy.OriginSlow, RetryAfter: 5 * time.Second, Err: statusError(res)}
	default:
		return 0, &proxy.Refusal{Reason: proxy.OriginBad, Err: statusError(res)}
	}
	return skip, f.checkVersion(res, size)
}

// keep remembers which edition an answer is of. It must be the same each time.
func (f *cachedFile) checkVersion(res *http.Response, size int64) error {
	validator := fmt.Sprint(res.Header.Get("Etag"), " ", res.Header.Get("Last-Modified"), " ", size)
	if f.validator != "" && f.validator != validator {
		return errChanged
	}
	f.fileVersion = fileVersion{validator, size}
	return nil
}

func statusError(res *http.Response) error {
	return fmt.Errorf("the film's origin, or the way there, says %s", res.Status)
}
