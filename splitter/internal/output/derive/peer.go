package derive

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/ffmpeg"
)

// In a cluster, the edge that packages a stream's HLS also converts its audio, and the others fetch the derived frames
// in one endless response. Each edge has a timeline of its own, so a frame names its original by a checksum.

// PeerPrefix starts the name of that response. The key of the original track, "_" and the derived codec follow.
const PeerPrefix = "/weir_derived_"

const (
	peerType = "application/x-weir-derived-audio"
	// maxPeerLag is how much later or earlier than another edge this one may get an original frame.
	maxPeerLag   = 2 * time.Second
	peerAttempts = 3
)

var errPeerUnusable = errors.New("the other edge does not convert the stream")

// A peerFrame precedes the data of each frame. Its times are on the sender's timeline.
type peerFrame struct {
	Index         int64
	OriginalStart time.Duration
	LiveEdge      time.Duration
	Checksum      uint32 // of the original
	Size          uint16
}

// An owner is the edge, or the ladder, that should convert a stream. The zero value stands for neither.
type owner struct {
	name   string
	epoch  uint64
	ladder *conversion
}

func ownerOf(f *live.Feed) owner {
	h, _ := f.PreferredHolder()
	return owner{name: h.Edge, epoch: h.Epoch}
}

// ServePeer sends a derived track of f to another edge, until either ends it. f may be nil.
func ServePeer(w http.ResponseWriter, req *http.Request, f *live.Feed, name string) {
	r := openForPeer(req.Context(), f, name)
	if r == nil {
		http.Error(w, errPeerUnusable.Error(), http.StatusNotFound)
		return
	}
	defer r.Close()
	c, response := r.conversion, http.NewResponseController(w)
	for isFirst := true; r.awaitData(req.Context()); isFirst = false {
		if err := c.Err(); err != nil {
			if isFirst {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
			}
			return
		}
		var b []byte
		for frame := range r.Frames(math.MaxInt64) {
			b, _ = binary.Append(b, binary.BigEndian, c.describe(frame)) // its size is fixed
			b = append(b, frame.Data...)
		}
		w.Header().Set("Content-Type", peerType)
		response.SetWriteDeadline(time.Now().Add(hangTimeout)) //nolint:errcheck // then the write fails too
		if _, err := w.Write(b); err != nil || response.Flush() != nil {
			return
		}
	}
}

// openForPeer returns nil if this edge does not convert the track with the given name.
func openForPeer(ctx context.Context, f *live.Feed, name string) *Reader {
	if f == nil || !f.Converters().IsEnabled() || ownerOf(f) != (owner{}) {
		return nil
	}
	f.WaitElementary(ctx)
	src, sections := f.Elementary()
	key, to, _ := strings.Cut(strings.TrimPrefix(name, PeerPrefix), "_")
	tracks := media.Tracks(sections)
	i := slices.Index(media.Keys(tracks), key)
	if i < 0 || !canConvert(&tracks[i]) || ffmpeg.Encoders[media.Codec(to)] == nil {
		return nil
	}
	return Open(f, src, new(media.Derive(&tracks[i], media.Codec(to))), Converted)
}

// awaitData waits for a converted frame or a failure. It reports false if ctx is done, or the conversion has ended.
func (r *Reader) awaitData(ctx context.Context) bool {
	c := r.conversion
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; c.isRunning && ctx.Err() == nil; c.wait(ctx, &c.output) {
		rest := c.promisesFrom(r.next)
		if c.hasFailed() || len(rest) > 0 && rest[0].Index < c.settled {
			return true
		}
	}
	return false
}

func (c *conversion) describe(f *media.Frame) peerFrame {
	c.mu.Lock()
	defer c.mu.Unlock()
	original := c.framesAfter(f.PTS)[0] // every promise starts before the end of the last one
	return peerFrame{c.indexAt(f.PTS), original.start, c.end, original.checksum, uint16(len(f.Data))}
}

// name identifies the derived track in any flow of the stream.
func (c *conversion) name() string {
	keys := media.Keys(media.Tracks(c.flow.Session().Media[:c.original.ID+1]))
	return keys[len(keys)-1] + "_" + string(c.track.Codec)
}

// fetch settles promises with the frames of another edge. That may not have noticed yet that it owns the stream.
func (c *conversion) fetch(ctx context.Context, edge string) error {
	err := c.fetchOnce(ctx, edge)
	for n := 1; n < peerAttempts && errors.Is(err, errPeerUnusable); n++ {
		proxy.Sleep(ctx, checkInterval)
		err = c.fetchOnce(ctx, edge)
	}
	return err
}

func (c *conversion) fetchOnce(ctx context.Context, edge string) error {
	if c.feed.Edges == nil {
		return errPeerUnusable
	}
	u := &url.URL{Path: c.feed.Path + PeerPrefix + c.name(), RawQuery: c.feed.Query}
	header := http.Header{"User-Agent": {"Weir"}, live.CredentialHeader: {"1"}}
	req := &http.Request{Method: http.MethodGet, URL: u, Header: header}
	res, err := c.feed.Edges.AskEdge(edge, req.WithContext(ctx))
	if err != nil {
		return fmt.Errorf("%w: %w", errPeerUnusable, err)
	}
	defer res.Body.Close()
	body := bufio.NewReader(res.Body)
	if res.Header.Get("Content-Type") == peerType {
		return fmt.Errorf("%w: %w", errPeerUnusable, c.receive(ctx, body))
	}
	text, _, _ := body.ReadLine()
	for _, reason := range []error{ffmpeg.ErrLimit, ffmpeg.ErrFailed} {
		if string(text) == reason.Error() {
			return fmt.Errorf("at %s: %w", edge, reason)
		}
	}
	return errPeerUnusable
}

// receive reads what ServePeer writes, until that fails.
func (c *conversion) receive(ctx context.Context, r io.Reader) error {
	var clock peerClock
	for buf := make([]byte, maxFrameSize); ; {
		var f peerFrame
		if err := binary.Read(r, binary.BigEndian, &f); err != nil {
			return err
		}
		if f.Size == 0 || f.Size > maxFrameSize {
			return fmt.Errorf("frame of %d bytes", f.Size)
		}
		if _, err := io.ReadFull(r, buf[:f.Size]); err != nil {
			return err
		}
		if index, ok := clock.locate(ctx, c, &f); ok {
			c.deliver(index, buf[:f.Size])
		}
	}
}

// A peerClock maps the timeline of another edge to that of this one.
type peerClock struct {
	offset    time.Duration
	isMatched bool // by a checksum; until then, the live edges are taken to be equal
}

// locate returns the index of a frame in c. Among equal originals, as in silence, it takes the one closest to the last
// offset. A wrong choice sounds the same, and the next distinct frame corrects it.
func (k *peerClock) locate(ctx context.Context, c *conversion, f *peerFrame) (index int64, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, pauseTimeout)
	defer cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	if guess := c.end - f.LiveEdge; !k.isMatched || (k.offset-guess).Abs() > maxPeerLag {
		k.offset, k.isMatched = guess, false
	}
	nearest := func() int64 { return c.indexAt(c.timeOf(f.Index) + k.offset + c.timeOf(1)/2) }
	expected := f.OriginalStart + k.offset
	for nearest() >= c.next && c.wait(ctx, &c.input) {
	}
	if len(c.frames) == 0 || expected < c.frames[0].start {
		return 0, false
	}
	step := maxPeerLag
	for _, o := range c.framesAfter(expected - maxPeerLag) {
		if o.checksum == f.Checksum && (o.start-expected).Abs() < step.Abs() {
			step, k.isMatched = o.start-expected, true
		}
	}
	if step != maxPeerLag && step.Abs() > time.Millisecond {
		k.offset += step
	}
	return nearest(), k.isMatched
}
