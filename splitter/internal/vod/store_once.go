package vod

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"

	"weir/proxy"
	"weir/splitter/internal/vod/asset/index"
)

// The HLS segment of an MP4 file has the same samples as a range of that file, so the cache need not store both. If the
// segment is requested first, its range goes past the cache, and all other outputs read the segment instead of the
// file. If another output is first, the range is cached, and the segment is muxed from it.

// minStoreOnceSize is the mean segment size, in bytes, from which an asset is stored once. Smaller segments share the
// cache's slices, which saves origin requests.
const minStoreOnceSize = 1 << 20

// hlsSegmentsOf returns the name of an asset's HLS segments, without a number. It returns nil if the asset is not
// stored once.
func (l *Library) hlsSegmentsOf(o *parsedAsset) *segmentName {
	e, name := l.find(o.path)
	file, ok := parseVariantName(name, ".m4s")
	if !ok || e.folder != "" || !o.asset.IsProgressiveMP4() ||
		o.versions[o.path].size < minStoreOnceSize*int64(len(o.asset.Segments)) {
		return nil
	}
	return &segmentName{variant: file, version: o.asset.Version, track: index.AllTracks}
}

// prepareSegment sets where the file gets the samples for the segment called name, which req requests.
func (f *cachedFile) prepareSegment(req *http.Request, opts proxy.FetchOptions, name segmentName) {
	isPlainURL := req.URL.RawQuery == "" && path.Ext(req.URL.Path) != ".ts"
	isStored := isPlainURL && name.track == index.AllTracks && name.loop == 0
	if f.hlsSegments == nil || !isStored {
		return
	}
	f.hlsSegments = nil // it is that segment
	// Other requests are not cache fills. Each of them would reach the origin.
	f.bypassesCache = req.Method == http.MethodGet && req.Header["Cache-Control"] == nil
	f.fetchOptions = opts
}

// rangePastCache returns a range from the cache if it is fresh there, and otherwise from the origin without storing it.
// It returns nil after any failure. The cache may then still succeed: it can serve a stale range or resume a transfer,
// and knows which of several origins has this version.
func (f *cachedFile) rangePastCache(req *http.Request, from, to int64) []byte {
	res := f.library.getIfCached(req)
	if res == nil {
		var err error
		req = req.Clone(req.Context())
		req.Header.Set("User-Agent", "Weir")
		entry, _ := f.library.find(f.path)
		if res, err = f.library.proxyFile(req, f.fetchOptions, entry.mount, f.url); err != nil {
			return nil
		}
	}
	defer res.Body.Close() //nolint:errcheck // the body is only read
	data, _ := f.readRange(res, from, to)
	return data
}

// MuxedSegment implements index.MuxedFile.
func (f *cachedFile) MuxedSegment(ctx context.Context, n int) []byte {
	if f.hlsSegments == nil {
		return nil
	}
	name := *f.hlsSegments
	name.number = n
	res := f.library.getIfCached(newCacheRequest(ctx, fmt.Sprint(path.Dir(f.path), "/", name)))
	if res == nil {
		return nil
	}
	defer res.Body.Close() //nolint:errcheck // the body is only read
	var size int64
	if _, err := fmt.Sscan(res.Header.Get("Content-Length"), &size); err != nil || size < 0 || size > index.WholeFile {
		return nil
	}
	data := f.segment.allocRange(size)
	if _, err := io.ReadFull(res.Body, data); err != nil {
		return nil
	}
	return data
}

// getIfCached returns the cache's successful response to req, or nil if that would take an origin request.
func (l *Library) getIfCached(req *http.Request) *http.Response {
	req = req.Clone(req.Context())
	req.Header.Set("Cache-Control", "only-if-cached")
	res, err := l.cache.RoundTrip(req)
	if err != nil {
		return nil
	}
	if res.StatusCode != http.StatusOK && res.StatusCode != http.StatusPartialContent {
		res.Body.Close() //nolint:errcheck // the body is not needed
		return nil
	}
	return res
}

// newCacheRequest returns a GET request for a path on this edge. It is marked as coming from a cluster peer, so that it
// counts as already admitted and takes no viewer slot.
func newCacheRequest(ctx context.Context, path string) *http.Request {
	ctx = proxy.WithViewer(ctx, &proxy.Viewer{Peer: true, Protocol: "http", Method: http.MethodGet, Path: path})
	req := &http.Request{
		Method: http.MethodGet, URL: &url.URL{Path: path}, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: http.Header{}, Body: http.NoBody,
	}
	return req.WithContext(ctx)
}
