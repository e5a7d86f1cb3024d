package api

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"weir/proxy/monitor/event"
)

// heartbeatInterval is how often an idle event stream gets a comment, so that proxies keep it open and a dead client
// is noticed.
const heartbeatInterval = 15 * time.Second

// serveEvents sends server-sent events until the client disconnects or the node stops.
func (s *Server) serveEvents(w http.ResponseWriter, r *http.Request) error {
	events := s.states.Events.NewReader()
	if last := r.Header.Get("Last-Event-ID"); last != "" {
		id, err := strconv.ParseUint(last, 10, 64)
		if err != nil {
			return badRequest("Last-Event-ID must be the id of an event")
		}
		events = s.states.Events.NewReaderAfter(id)
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // for nginx

	message := fmt.Sprintf("retry: 2000\nid: %d\n\n", events.LastID()) // lets a client resume before its first event
	for r.Method != http.MethodHead && r.Context().Err() == nil {
		if !send(w, []byte(message)) {
			break
		}
		message = nextMessage(r.Context(), events)
	}
	return nil
}

// send writes a part of an endless response, and reports whether the client is still connected.
func send(w http.ResponseWriter, b []byte) bool {
	_, err := w.Write(b)
	return err == nil && http.NewResponseController(w).Flush() == nil
}

// nextMessage waits for the next event, and returns it in the format of server-sent events, or else a heartbeat.
func nextMessage(ctx context.Context, events *event.Reader) string {
	ctx, cancel := context.WithTimeout(ctx, heartbeatInterval)
	defer cancel()
	expected := events.LastID() + 1
	e, err := events.Next(ctx)
	if err != nil {
		return ":\n\n"
	}
	data, _ := json.Marshal(e) // has no value that can fail
	message := fmt.Sprintf("id: %d\nevent: %s\ndata: %s\n\n", e.ID, e.Type, data)
	if e.ID != expected {
		return "event: gap\ndata: {}\n\n" + message
	}
	return message
}

// recentEvents lists the events that the node still has, newest first.
func (s *Server) recentEvents(r *http.Request) (page ListPage[event.Event], err error) {
	all := s.states.Events.Recent()
	if q := r.URL.Query(); q.Has("path") {
		path, err := cleanPath(q.Get("path"))
		if err != nil {
			return page, err
		}
		all = slices.DeleteFunc(all, func(e event.Event) bool { return e.Path != path })
	}
	slices.Reverse(all)
	keys := make([]string, len(all))
	for i, e := range all {
		keys[i] = strconv.FormatUint(math.MaxUint64-e.ID, 10) // always 20 digits
	}
	return pageOfKeys(r, keys, func(i int) event.Event { return all[i] })
}
