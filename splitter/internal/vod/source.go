package vod

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	hls "weir/proxy/format/playlist"
	"weir/proxy/policy/search"
	"weir/splitter/internal/vod/asset/hlsfile"
	"weir/splitter/internal/vod/asset/index"
)

// Errors for missing content.
var (
	errNoAsset   = errors.New("asset not found")
	errNoSegment = errors.New("segment not found")
	errEmpty     = index.FormatError("the file is empty")
	errChanged   = errors.New("the source file has changed")
)

// A fileVersion identifies one version of a file at an origin.
type fileVersion struct {
	validator string // ETag, Last-Modified and size; empty before the first response
	size      int64  // in bytes
	ends      uint32 // of a local file; see checksumEnds
}

// fileVersions holds the versions of an asset's source file and playlists, by cache path.
type fileVersions map[string]fileVersion

// A cachedFile reads one version of a file through the cache, or from a local folder. It implements
// index.PlaylistFile, and is not safe for concurrent use.
type cachedFile struct {
	library        *Library
	path           string
	url            string // at the origin
	uri            string // as a playlist references it; empty for the source file
	mustRevalidate bool   // accept only a cached copy younger than playlistTTL
	versions       fileVersions
	memory         *memoryReservation // set while the asset is being opened
	segment        *segmentBody       // set while a segment is being muxed for HTTP
	hlsSegments    *segmentName       // names the cached segments that may stand in for ranges; see store_once.go
	bypassesCache  bool               // ranges are not stored, because the segment will be
	fetchOptions   proxy.FetchOptions // of the request for that segment, which those ranges share
	fileVersion
}

var (
	_ index.PlaylistFile = (*cachedFile)(nil)
	_ index.MuxedFile    = (*cachedFile)(nil)
)

// Size implements index.File.
func (f *cachedFile) Size() int64 { return f.size }

// Beside implements index.PlaylistFile. A playlist may reference only files on its own server, or it could direct the
// edge to other servers that trust it.
func (f *cachedFile) Beside(uri string) (index.File, error) {
	at, err := resolveSameOrigin(f.url, uri)
	if err != nil {
		return nil, err
	}
	if _, ok := f.versions[f.path]; !ok {
		f.versions[f.path] = f.fileVersion
	}
	path := referencedName(f.path, f.validator, uri)
	return &cachedFile{
		library: f.library, path: path, url: at, uri: uri, versions: f.versions, fileVersion: f.versions[path],
		memory: f.memory,
	}, nil
}

// resolveSameOrigin resolves uri against the URL at, and fails if the result has another scheme or host.
func resolveSameOrigin(at, uri string) (string, error) {
	base, err := url.Parse(at)
	if err != nil {
		return "", err
	}
	to, err := base.Parse(uri)
	if err != nil {
		return "", index.FormatError("the playlist has an invalid URI")
	}
	if !strings.EqualFold(to.Host, base.Host) || !strings.EqualFold(to.Scheme, base.Scheme) {
		return "", index.FormatError(fmt.Sprintf("the playlist references files on another server, %.100s", to.Host))
	}
	to.User, to.Fragment = base.User, ""
	return to.String(), nil
}

// Range implements index.File.
func (f *cachedFile) Range(ctx context.Context, from, to int64) ([]byte, error) {
	whole := f.isWhole(from, to)
	if f.validator != "" && !whole {
		to = min(to, f.size)
	}
	if from >= to {
		return nil, nil
	}
	if e, name := f.library.find(f.path); e != nil && e.folder != "" {
		data, err := f.localRange(ctx, e, name, from, to)
		if whole && err == nil {
			f.notePlaylist(data)
		}
		return data, err
	}
	req := newCacheRequest(ctx, f.path)
	if !whole {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", from, to-1))
	}
	if f.mustRevalidate {
		req.Header.Set("Cache-Control", "max-age="+strconv.Itoa(int(playlistTTL/time.Second)))
	}
	if f.bypassesCache {
		if data := f.rangePastCache(req, from, to); data != nil {
			return data, nil
		}
	}
	res, err := f.library.cache.RoundTrip(req)
	if err != nil {
		return nil, proxy.Refused(err)
	}
	defer res.Body.Close() //nolint:errcheck // the body is only read
	if whole && res.StatusCode == http.StatusOK {
		return f.readAll(res)
	}
	return f.readRange(res, from, to)
}

// readRange returns the bytes in [from, to) from the response to a request for them.
func (f *cachedFile) readRange(res *http.Response, from, to int64) ([]byte, error) {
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
	data := f.segment.allocRange(size)
	if _, err := io.ReadFull(res.Body, data); err != nil {
		return nil, &proxy.Refusal{
			Reason: proxy.OriginBad, Err: fmt.Errorf("read %d bytes at %d: %w", len(data), from, err),
		}
	}
	return data, nil
}

// readAll reads a complete file, which need not have a Content-Length.
func (f *cachedFile) readAll(res *http.Response) ([]byte, error) {
	var b bytes.Buffer
	if n := res.ContentLength; n > 0 {
		b.Grow(int(min(n, index.WholeFile)) + bytes.MinRead)
	}
	n, err := b.ReadFrom(memoryAccountingReader{io.LimitReader(res.Body, index.WholeFile+1), f.memory})
	if err != nil {
		return nil, &proxy.Refusal{
			Reason: proxy.OriginBad, Err: fmt.Errorf("read %s: %w", hlsfile.DisplayName(f.uri), err),
		}
	}
	if n > index.WholeFile {
		return nil, f.tooLargeError()
	}
	if err = f.checkVersion(res, max(n, res.ContentLength)); err == nil {
		f.notePlaylist(b.Bytes())
	}
	return b.Bytes(), err
}

// isWhole reports whether a range stands for all of a file that a playlist references.
func (f *cachedFile) isWhole(from, to int64) bool {
	return f.uri != "" && from == 0 && to == index.WholeFile
}

func (f *cachedFile) tooLargeError() error {
	return index.FormatError(fmt.Sprintf("%s is larger than %d MiB", hlsfile.DisplayName(f.uri), index.WholeFile>>20))
}

// notePlaylist records the file's version among those of its asset, if its content is a playlist.
func (f *cachedFile) notePlaylist(content []byte) {
	if f.versions != nil && hls.IsHLS(content) {
		f.versions[f.path] = f.fileVersion
	}
}

// maxSkip is the number of bytes that may be discarded to reach an offset, if the origin ignores Range.
const maxSkip = 4 << 20

// checkResponse maps a response's status to an error, and checks the file's size and version. It returns the number of
// body bytes before the requested offset.
func (f *cachedFile) checkResponse(res *http.Response, from int64) (skip int64, err error) {
	size, at := res.ContentLength, int64(0)
	switch res.StatusCode {
	case http.StatusPartialContent:
		var last int64
		if _, err := fmt.Sscanf(res.Header.Get("Content-Range"), "bytes %d-%d/%d", &at, &last, &size); err != nil ||
			at != from {
			return 0, &proxy.Refusal{
				Reason: proxy.OriginBad, Err: fmt.Errorf("requested bytes from %d, got Content-Range %q", from,
					res.Header.Get("Content-Range")),
			}
		}
	case http.StatusOK:
		if n, err := fmt.Sscan(res.Header.Get("Content-Length"), &size); n == 0 || err != nil {
			return 0, index.FormatError("the origin sends no Content-Length")
		}
		if skip = from; skip > maxSkip {
			return 0, index.FormatError("the origin does not support range requests, which a file of this size " +
				"needs; use a server such as nginx")
		}
	case http.StatusRequestedRangeNotSatisfiable:
		if strings.HasSuffix(res.Header.Get("Content-Range"), "/0") {
			return 0, errEmpty
		}
		return 0, errChanged
	default:
		return 0, f.errorOf(res)
	}
	return skip, f.checkVersion(res, size)
}

// errorOf returns the error for a response that does not have the file.
func (f *cachedFile) errorOf(res *http.Response) error {
	answer := search.OfHTTP(res)
	retryAfter := cmp.Or(answer.RetryAfter, 5*time.Second)
	switch {
	case answer.Verdict == search.Lacks && f.uri != "":
		return index.FormatError(hlsfile.DisplayName(f.uri) + " was not found at the origin")
	case answer.Verdict == search.Lacks:
		return errNoAsset
	case answer.Verdict == search.Full:
		return &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: retryAfter, Err: statusError(res)}
	case res.StatusCode == http.StatusGatewayTimeout:
		return &proxy.Refusal{Reason: proxy.OriginSlow, RetryAfter: retryAfter, Err: statusError(res)}
	}
	return &proxy.Refusal{Reason: proxy.OriginBad, Err: statusError(res)}
}

// checkVersion records the file's version from the first response, and returns errChanged if a later one differs.
func (f *cachedFile) checkVersion(res *http.Response, size int64) error {
	validator := fmt.Sprint(res.Header.Get("Etag"), " ", res.Header.Get("Last-Modified"), " ", size)
	if f.validator != "" && f.validator != validator {
		return errChanged
	}
	f.fileVersion = fileVersion{validator: validator, size: size}
	return nil
}

func statusError(res *http.Response) error {
	return fmt.Errorf("the VOD origin, or a proxy before it, responded %s", res.Status)
}
