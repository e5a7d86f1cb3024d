package timeshift

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"weir/proxy"
)

// PeerSuffix follows the path of a stream in the requests of other edges. Their query is one of:
//
//	known=VERSION                   the files, as a peerListing
//	known=0&exports                 the result of Config.Exports; an edge without that sends its files
//	file=NAME                       the index of a file
//	file=NAME&extent=EXTENT[&once]  the content of a segment, which is not cached with once
const PeerSuffix = "/weir_timeshift"

const (
	// peerHeader marks the responses of ServePeer, since an edge without the route may pass a request on to an origin.
	peerHeader = "Weir-Timeshift"
	// peerTimeout is how long an edge may take to begin a response, and peerBodyTimeout how long to complete it.
	peerTimeout     = 2 * time.Second
	peerBodyTimeout = 10 * time.Second
	// peerRetryInterval is how often a request that fails is repeated within peerTimeout.
	peerRetryInterval = 200 * time.Millisecond
)

// hasLostEdgeSince reports whether an edge has left the cluster after a time, and has not returned.
func (a *Archive) hasLostEdgeSince(t time.Time) bool {
	return a.cfg.Membership != nil && a.cfg.Membership.LastDeparture().After(t)
}

// announcements returns those of the other edges that have files of a stream.
func (a *Archive) announcements(stream string) []proxy.Holder {
	if a.cfg.Membership != nil {
		return a.cfg.Membership.AllHolders(announcementPrefix + stream)
	}
	return a.cfg.Directory.Holders(announcementPrefix + stream)
}

// ErrEdgeSilent is wrapped by the error for a recording at an edge that does not respond. It is temporary: either the
// edge recovers, or its files leave the window.
var ErrEdgeSilent error = &proxy.Refusal{
	Reason: proxy.OriginDown, RetryAfter: time.Second, Detail: "the edge that has the recording does not respond",
}

// A peerListing lists the files of a stream at an edge. It has none if the version is the known one.
type peerListing struct {
	Version int64
	Files   []peerFile
}

type peerFile struct {
	Name  string
	Index []byte `json:",omitempty"` // of an unsealed file
}

func (e extent) String() string { return fmt.Sprintf("%d-%d-%d", e.offset, e.size, e.checksum) }

// ServePeer responds to another edge's request for PeerSuffix. The caller must have authenticated the edge.
func (a *Archive) ServePeer(w http.ResponseWriter, r *http.Request, stream string) {
	w.Header().Set(peerHeader, formatVersion)
	body, err := a.respond(r.Context(), stream, r.URL.Query())
	if err != nil {
		proxy.Refused(err).WriteHTTP(w)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.Write(body) //nolint:errcheck // the other edge notices
}

func (a *Archive) respond(ctx context.Context, stream string, query url.Values) ([]byte, error) {
	if a == nil || a.cfg.Dir == "" {
		return nil, ErrNothingRecorded
	}
	if query.Has("exports") && a.cfg.Exports != nil {
		return a.cfg.Exports(stream)
	}
	if query.Has("known") {
		return json.Marshal(a.listFor(stream, query.Get("known")))
	}
	name, ok := parseFileName(query.Get("file"))
	if !ok {
		return nil, badRequest("invalid file name")
	}
	ref := &fileRef{stream: stream, dir: a.dirOf(stream), fileName: name}
	if !query.Has("extent") && name.isSealed() {
		x, err := a.indexOf(ctx, file{fileRef: ref})
		if err != nil {
			return nil, err
		}
		return x.encoded, nil
	}
	var e extent
	if _, err := fmt.Sscanf(query.Get("extent"), "%d-%d-%d", &e.offset, &e.size, &e.checksum); err != nil {
		return nil, badRequest("invalid extent")
	}
	if query.Has("once") {
		return a.read(ctx, ref, e, false)
	}
	return a.readCached(ctx, ref, e)
}

func (a *Archive) listFor(path, known string) (l peerListing) {
	var files []file
	var isOwner bool
	a.update(func() {
		isOwner = a.isOwner
		if s := a.streams[path]; s != nil {
			files, l.Version = s.snapshot(), s.version
		}
	})
	if !isOwner {
		files, l.Version = a.listDirectory(path)
	}
	if strconv.FormatInt(l.Version, 10) == known {
		return l
	}
	l.Files = make([]peerFile, len(files))
	for i, f := range files {
		l.Files[i].Name = f.String()
		if f.index != nil {
			l.Files[i].Index = f.index.encoded
		}
	}
	return l
}

// AskExports returns the state of the stream's export at each other edge that has files of it, as a JSON object.
func (w *Window) AskExports(ctx context.Context) (responses [][]byte, err error) {
	edges := w.archive.holdersOf(ctx, w.Stream)
	for _, files := range w.renditions { // an announcement lapses briefly in an upgrade
		for _, f := range files {
			if f.edge != "" && !slices.Contains(edges, f.edge) {
				edges = append(edges, f.edge)
			}
		}
	}
	query := url.Values{"known": {"0"}, "exports": {""}}
	for _, edge := range edges {
		body, err := w.archive.ask(ctx, &fileRef{edge: edge, stream: w.Stream}, query)
		if err != nil {
			return nil, fmt.Errorf("asking %s for its exports: %w", edge, err)
		}
		responses = append(responses, body)
	}
	return responses, nil
}

// fetchFiles returns the files of the edge and the stream in at, unless their version is still the known one. It skips
// those of other format versions.
func (a *Archive) fetchFiles(at *fileRef, known int64) (files []file, version int64, err error) {
	body, err := a.ask(context.Background(), at, url.Values{"known": {strconv.FormatInt(known, 10)}})
	if err != nil {
		return nil, 0, err
	}
	var l peerListing
	if err := json.Unmarshal(body, &l); err != nil {
		return nil, 0, err
	}
	for _, listed := range l.Files {
		name, ok := parseFileName(listed.Name)
		f := file{fileRef: &fileRef{edge: at.edge, stream: at.stream, fileName: name}}
		if !f.isSealed() {
			f.index, err = parseIndex(listed.Index, f.fileRef)
			ok = ok && err == nil
		}
		if ok {
			files = append(files, f)
		}
	}
	return files, l.Version, nil
}

func (a *Archive) fetchIndex(ctx context.Context, f *fileRef) (*index, error) {
	body, err := a.ask(ctx, f, url.Values{"file": {f.String()}})
	if err != nil {
		return nil, err
	}
	return parseIndex(body, f)
}

func (a *Archive) fetchContent(ctx context.Context, f *fileRef, e extent, isShared bool) ([]byte, error) {
	query := url.Values{"file": {f.String()}, "extent": {e.String()}}
	if !isShared {
		query.Set("once", "")
	}
	body, err := a.ask(ctx, f, query)
	if err == nil && !e.matches(body) {
		err = errDamaged
	}
	if err != nil {
		return nil, proxy.Refused(err)
	}
	return body, nil
}

// ask returns the response of the edge of a file.
func (a *Archive) ask(ctx context.Context, f *fileRef, query url.Values) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := time.AfterFunc(peerTimeout, cancel)
	defer timeout.Stop()
	u := &url.URL{Path: f.stream + PeerSuffix, RawQuery: query.Encode()}
	req := &http.Request{Method: http.MethodGet, URL: u, Header: http.Header{"User-Agent": {"Weir"}}}
	res, err := a.cfg.Peers.AskEdge(f.edge, req.WithContext(ctx))
	for err != nil && proxy.Sleep(ctx, peerRetryInterval) {
		res, err = a.cfg.Peers.AskEdge(f.edge, req.WithContext(ctx))
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrEdgeSilent, err)
	}
	defer res.Body.Close()
	isOurs := res.Header.Get(peerHeader) != "" && uint64(res.ContentLength) <= maxSegmentSize
	switch {
	case isOurs && res.StatusCode == http.StatusNotFound:
		return nil, errGone
	case !isOurs:
		return nil, fmt.Errorf("%w: status %d", ErrEdgeSilent, res.StatusCode)
	case res.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("%s cannot read the recording: status %d", f.edge, res.StatusCode)
	}
	timeout.Reset(peerBodyTimeout)
	body := make([]byte, res.ContentLength)
	if _, err := io.ReadFull(res.Body, body); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrEdgeSilent, err)
	}
	return body, nil
}
