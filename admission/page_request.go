package admission

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
)

// A name does not show whether a file is a page: radio streams have no extension, and some segments are named like
// images. Such a request starts on the client's slot for pages. If its response is none, it moves to the slot of its
// stream, or is refused then.

// A response is no page if it is longer than maxPageSize, or still being sent after maxPageTime.
const (
	maxPageSize = 4 << 20
	maxPageTime = 10 * time.Second
)

// A document that has begun may finish within these bounds if its stream has no room. Program guides are that large.
const (
	maxDocumentSize = 64 << 20
	maxDocumentTime = time.Minute
)

// A pageRequest is a request that may be for a page. It stays in Gate.pages until its response has ended.
type pageRequest struct {
	gate   *Gate
	viewer *proxy.Viewer

	mu      sync.Mutex
	tickets []*pageTicket // several modes may admit one request
	isFirst bool          // it has taken the slot for pages, and so has had its turn for the CPU
}

// beginPage returns the pageRequest for a response with needsPageSlot, or nil if v counts toward a stream from the
// start.
func (g *Gate) beginPage(v *proxy.Viewer) *pageRequest {
	if v.Peer || v.Publish || v.Route.Exists || v.Method == http.MethodOptions {
		return nil
	}
	id := g.identify(v)
	if g.isListed(v) || g.slots.isKnownStream(&id, v.Path) || g.isRefusedChannel(v, id) {
		return nil
	}
	r := &pageRequest{gate: g, viewer: v}
	g.pages.Store(v, r)
	return r
}

// isListed reports whether v requests a manifest, or a file that one lists.
func (g *Gate) isListed(v *proxy.Viewer) bool { return g.streams.Lookup(v.Path).Manifest != "" }

func (r *pageRequest) end() { r.gate.pages.Delete(r.viewer) }

// pageRequestOf returns the request of v while it may be for a page, and otherwise nil.
func (g *Gate) pageRequestOf(v *proxy.Viewer) *pageRequest {
	found, ok := g.pages.Load(v)
	if !ok {
		return nil
	}
	return found.(*pageRequest)
}

// admit is Gate.Admit for the request.
func (r *pageRequest) admit(ctx context.Context) (proxy.Ticket, error) {
	g := r.gate
	id := g.identifyPages(r.viewer)
	t := &pageTicket{ctx: ctx}
	isNew := !g.slots.hasClient(id.client)
	err := g.slots.checkPages(&id)
	if !errors.Is(err, errHasStream) {
		if err != nil {
			return nil, g.logRefusal(r.viewer, err)
		}
		t.current, err = g.takeSlot(ctx, r.viewer, g.identifyPages)
	}
	if errors.Is(err, errHasStream) {
		t.current = proxy.NoSlot{}
		isNew = false
	} else if err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isFirst = r.isFirst || isNew
	r.tickets = append(r.tickets, t)
	return t, nil
}

// becomeStream moves the request to the slot of its stream, or returns the refusal of that. isChannel says that the
// response is long, and no text.
func (r *pageRequest) becomeStream(isChannel bool) error {
	r.end()
	refused, err := r.moveTickets(r.gate.takeSlot, isChannel)
	if err != nil {
		refused.Failed()
	}
	return err
}

// tryStream is becomeStream for a document that may stay where it is. It reports whether its stream had room.
func (r *pageRequest) tryStream() bool {
	if _, err := r.moveTickets(r.gate.takeFreeSlot, false); err != nil {
		return false
	}
	r.end()
	return true
}

// takeFreeSlot is takeSlot without a wait or a redirect, and counts no refusal.
func (g *Gate) takeFreeSlot(ctx context.Context, v *proxy.Viewer, identify identifyFunc) (proxy.Ticket, error) {
	id, req := identify(v), newAdmittedViewer(ctx, v)
	p, err := g.slots.admit(&id, req, time.Now())
	if err != nil {
		return nil, err
	}
	return p.ticket(req), nil
}

type takeSlotFunc func(context.Context, *proxy.Viewer, identifyFunc) (proxy.Ticket, error)

// moveTickets moves the open tickets to the slot of the stream, up to the first that is refused.
func (r *pageRequest) moveTickets(take takeSlotFunc, isChannel bool) (refused *pageTicket, err error) {
	r.mu.Lock()
	tickets, hasWaited := r.tickets, r.isFirst
	r.mu.Unlock()
	g := r.gate
	identify := func(v *proxy.Viewer) viewerIdentity {
		id := g.identify(v)
		id.hasWaited = hasWaited
		return id
	}
	for _, t := range tickets {
		if t.isClosed() {
			continue
		}
		next, err := take(t.ctx, r.viewer, identify)
		if err != nil {
			return t, err
		}
		g.slots.notePath(slotOf(next), r.viewer.Path)
		if isChannel {
			g.noteChannel(slotOf(next), r.viewer)
		}
		if err := t.replace(next); err != nil {
			return t, err
		}
	}
	return nil, nil
}

func slotOf(t proxy.Ticket) *viewerSlot {
	if request, ok := t.(*requestTicket); ok {
		return request.viewerSlot
	}
	return t.(*viewerSlot)
}

// mayBePage reports whether the header of a response allows that it is a page. An error counts as one.
func (r *pageRequest) mayBePage(code int, field func(name string) string) bool {
	if code != http.StatusOK && code != http.StatusPartialContent {
		return true
	}
	length := field("Content-Length")
	if code == http.StatusPartialContent {
		_, length, _ = strings.Cut(field("Content-Range"), "/")
	}
	size, err := strconv.ParseInt(length, 10, 64)
	hasSize := err == nil
	if size > maxPageSize || r.gate.isListed(r.viewer) {
		return false
	}
	mediaType := mediaTypeOf(field("Content-Type"))
	if method := r.viewer.Method; method != http.MethodGet && method != http.MethodHead {
		return !isMediaType(mediaType) // the request has had its effect, which a retry after a refusal would repeat
	}
	if mediaType == "" || strings.HasSuffix(mediaType, "/octet-stream") { // as a bucket sends fonts and scripts
		return hasSize && (size == 0 || playlist.Of(r.viewer.Path) == playlist.Asset)
	}
	return isPageType(mediaType)
}

func mediaTypeOf(contentType string) string {
	mediaType, _, _ := strings.Cut(strings.ToLower(contentType), ";")
	return strings.TrimSpace(mediaType)
}

// isDocumentType reports whether a media type is that of HTML, XML or JSON.
func isDocumentType(mediaType string) bool {
	return mediaType == "text/html" || strings.HasSuffix(mediaType, "xml") || strings.HasSuffix(mediaType, "json")
}

// isTextType reports whether a media type is that of a document or an event stream.
func isTextType(mediaType string) bool {
	return isDocumentType(mediaType) || mediaType == "text/event-stream"
}

func isMediaType(mediaType string) bool {
	return strings.HasPrefix(mediaType, "audio/") || strings.HasPrefix(mediaType, "video/")
}

// isPageType reports whether a media type is that of a page, a script, an image, a font or an API response.
func isPageType(mediaType string) bool {
	kind, subtype, _ := strings.Cut(mediaType, "/")
	switch kind {
	case "image", "font":
		return true
	case "text":
		return subtype != "event-stream"
	case "application":
		subtype = strings.TrimPrefix(subtype, "x-")
		isData := strings.HasSuffix(subtype, "json") || (strings.HasSuffix(subtype, "xml") && subtype != "dash+xml")
		return isData || subtype == "javascript" || subtype == "wasm" || strings.Contains(subtype, "font")
	}
	return false
}

// A pageTicket is the ticket of a pageRequest, whose slot may change.
type pageTicket struct {
	ctx context.Context // of Gate.Admit

	mu       sync.Mutex
	current  proxy.Ticket
	closed   bool
	isStream bool           // current has been replaced
	rate     *proxy.BitRate // nil unless one is declared
}

func (t *pageTicket) get() proxy.Ticket {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.current
}

func (t *pageTicket) isClosed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.closed
}

// replace declares the bit rate to the next ticket too, and closes the old one without a success for its slot.
func (t *pageTicket) replace(next proxy.Ticket) error {
	t.mu.Lock()
	unused, rate := next, t.rate
	if !t.closed {
		unused, t.current = t.current, next
		t.isStream = true
	}
	t.mu.Unlock()
	unused.Failed()
	unused.Close()
	if rate == nil || unused == next {
		return nil
	}
	return next.Declare(*rate)
}

// Declare implements proxy.Ticket. Only a stream has a bit rate, so that waits for its slot.
func (t *pageTicket) Declare(rate proxy.BitRate) error {
	t.mu.Lock()
	current, isStream := t.current, t.isStream
	t.rate = &rate
	t.mu.Unlock()
	if !isStream {
		return nil
	}
	return current.Declare(rate)
}

// Sent implements proxy.Ticket.
func (t *pageTicket) Sent(n int) { t.get().Sent(n) }

// Failed implements proxy.Ticket.
func (t *pageTicket) Failed() { t.get().Failed() }

// CountDelivery implements proxy.Ticket.
func (t *pageTicket) CountDelivery(d proxy.Delivery) { t.get().CountDelivery(d) }

// CountCached implements proxy.Ticket.
func (t *pageTicket) CountCached(sent, filled int64) { t.get().CountCached(sent, filled) }

// RecordLag implements proxy.Ticket.
func (t *pageTicket) RecordLag() { t.get().RecordLag() }

// Close implements proxy.Ticket.
func (t *pageTicket) Close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.get().Close()
}
