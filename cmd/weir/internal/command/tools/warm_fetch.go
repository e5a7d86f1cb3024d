package tools

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dunglas/httpsfv"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/command/load"
	"weir/proxy"
	"weir/proxy/format/playlist"
)

// A warmJob is one URL to request.
type warmJob struct {
	name  string   // for messages, without credentials
	url   *url.URL // as a viewer would request it
	depth int      // 0 for an argument or list, 1 from a multivariant playlist, 2 from a media playlist
	err   error    // set if the URL is invalid
}

// A warmResult is the outcome of a warmJob.
type warmResult struct {
	warmJob
	bytes  int64
	status cacheStatus
	found  []warmJob
}

// A cacheStatus is what the cache closest to the viewer reports in the Cache-Status header.
type cacheStatus uint8

const (
	statusUnknown   cacheStatus = iota // no Cache-Status header
	statusHit                          // already cached
	statusStored                       // stored by this request
	statusNotStored                    // not cacheable
)

// dispatch runs the jobs from list, and further jobs for the URLs found in playlists. Playlist URLs go first, which
// bounds the backlog to one playlist per request in flight. It returns when all jobs are done, or soon after ctx is
// done.
func (w *cacheWarmer) dispatch(ctx context.Context, list <-chan warmJob) {
	done := make(chan warmResult, w.parallel)
	var wg sync.WaitGroup
	defer wg.Wait()
	var waiting []warmJob // a stack
	busy := 0
	for list != nil || len(waiting) > 0 || busy > 0 {
		if n := len(waiting); n > 0 && busy < w.parallel {
			next := waiting[n-1]
			waiting = waiting[:n-1]
			busy++
			wg.Go(func() { done <- w.fetch(ctx, next) })
			continue
		}
		in := list
		if len(waiting) > 0 {
			in = nil
		}
		select {
		case e, ok := <-in:
			if ok {
				waiting = append(waiting, e)
			} else {
				list = nil
			}
		case f := <-done:
			busy--
			for _, e := range slices.Backward(f.found) {
				waiting = append(waiting, e)
			}
			w.record(f, list == nil)
		case <-ctx.Done():
			return
		}
	}
}

// record counts the result of one request and advances the progress bar. It keeps the bar's total one higher than its
// count until the end, because a full bar stops updating.
func (w *cacheWarmer) record(f warmResult, listed bool) {
	t := &w.stats
	t.done++
	t.found += len(f.found)
	t.bytes += f.bytes
	if f.err == nil {
		t.byStatus[f.status]++
	} else {
		t.failed++
		if len(t.failures) < maxListedFailures {
			t.failures = append(t.failures, fmt.Sprintf("%s: %v", f.name, f.err))
		}
	}
	all := w.listed.Load() + int64(t.found)
	if !listed {
		all++
	}
	w.bar.ChangeMax64(max(all, 1))
	w.bar.Set(t.done) //nolint:errcheck // the bar is cosmetic
}

// fetch runs one job.
func (w *cacheWarmer) fetch(ctx context.Context, e warmJob) (f warmResult) {
	f.warmJob = e
	if e.err != nil {
		return f
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle := time.AfterFunc(load.IdleTimeout, func() { cancel(load.ErrIdle) })
	defer idle.Stop()
	res, err := w.client.Do(w.request(ctx, e.url))
	if err == nil {
		defer res.Body.Close()
		f.status = parseCacheStatus(res.Header)
		err = w.consume(&f, res, load.NewBody(ctx, res.Body, idle, &w.limiter))
	}
	if err != nil {
		f.err = cli.WithDialHint(ctx, err, "is the edge running, and is -edge right?")
	}
	return f
}

// request returns a request to the edge with the path, query and Host of u.
func (w *cacheWarmer) request(ctx context.Context, u *url.URL) *http.Request {
	at := *u
	at.Scheme, at.Host, at.User, at.Fragment = w.edge.Scheme, w.edge.Host, nil, ""
	return (&http.Request{Method: http.MethodGet, URL: &at, Host: u.Host,
		Header: http.Header{"User-Agent": {"weir warm"}}}).WithContext(ctx)
}

// consume reads a response to its end and, with -follow, collects the links of a playlist.
func (w *cacheWarmer) consume(f *warmResult, res *http.Response, body io.Reader) (err error) {
	if res.StatusCode != http.StatusOK {
		return errors.New(res.Status)
	}
	var list bytes.Buffer
	if w.follow && f.depth < 2 && load.IsPlaylist(res.Header.Get("Content-Type"), f.url.Path) {
		f.bytes, err = io.Copy(&list, io.LimitReader(body, playlist.MaxSize))
		if err != nil {
			return err
		}
	}
	n, err := io.Copy(io.Discard, body)
	if f.bytes += n; err == nil && n > 0 && list.Len() > 0 {
		return fmt.Errorf("playlist too large to follow: %d bytes", f.bytes)
	}
	if err == nil && list.Len() > 0 {
		f.found, err = playlistLinks(list.Bytes(), f.warmJob)
	}
	return err
}

// parseCacheStatus reads the last member of Cache-Status, which is the cache closest to the viewer (RFC 9211 §2).
func parseCacheStatus(h http.Header) cacheStatus {
	list, err := httpsfv.UnmarshalList(h["Cache-Status"])
	if err != nil || len(list) == 0 {
		return statusUnknown
	}
	cache, ok := list[len(list)-1].(httpsfv.Item)
	if !ok {
		return statusUnknown
	}
	hasParam := func(param string, v any) bool {
		got, _ := cache.Params.Get(param)
		return got == v
	}
	switch {
	case hasParam("hit", true), hasParam("fwd-status", int64(http.StatusNotModified)):
		return statusHit
	case hasParam("stored", true):
		return statusStored
	}
	return statusNotStored
}

// newWarmClient returns a client that follows no redirect, which could lead to another server. It requests no
// compression, so that the edge caches the identity encoding.
func newWarmClient(parallel int) *http.Client {
	return &http.Client{
		Transport:     &http.Transport{MaxIdleConnsPerHost: parallel, DisableCompression: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// playlistLinks returns the URLs in an HLS playlist, in order and without duplicates. For a multivariant playlist these
// are the media playlists, except I-frame playlists, which reuse other segments. For a media playlist they are the
// segments and init segments. Parts, keys and URLs on other hosts are skipped.
func playlistLinks(body []byte, parent warmJob) (found []warmJob, err error) {
	h, err := playlist.ReadHLS(body)
	if err != nil {
		return nil, err
	}
	seen := map[string]bool{}
	add := func(uri string, depth int) {
		if uri == "" || seen[uri] {
			return
		}
		seen[uri] = true
		if u, err := parent.url.Parse(uri); err != nil {
			found = append(found, warmJob{name: uri, err: err})
		} else if strings.EqualFold(u.Host, parent.url.Host) {
			found = append(found, warmJob{name: proxy.Redact(u), url: u, depth: depth})
		}
	}
	if h.Multivariant {
		if parent.depth > 0 {
			return nil, errors.New("a multivariant playlist lists another")
		}
		for _, v := range h.Variants {
			if !v.IFrames {
				add(v.URI, 1)
			}
		}
		return found, nil
	}
	for _, s := range h.Segments {
		if s.Init >= 0 {
			add(h.Inits[s.Init].URI, 2)
		}
		add(s.URI, 2)
	}
	return found, nil
}
