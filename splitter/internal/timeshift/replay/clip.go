package replay

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"regexp"
	"slices"
	"sort"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/media"
	"weir/splitter/internal/timeshift"
)

const (
	// maxClipDuration keeps the duration of a track within the 32 bits of an mdhd box.
	maxClipDuration = 4 * time.Hour
	// maxClipMemory bounds the index of one clip, in bytes. Four hours with uneven timestamps take 17 MB for video of
	// 60 fps, and 8 MB for each language. A clipPart takes about clipPartMemory.
	maxClipMemory  = 64 << 20
	clipPartMemory = 400
)

// A Clip is the index of a file. The media is read again for each request. It is immutable.
type Clip struct {
	ETag     string
	Size     int64
	Start    time.Time // the requested time, or the first that is recorded after it
	Warnings []string

	renderer renderer
	header   []byte
	parts    []clipPart
}

// A clipPart is a part with what it takes to produce its bytes alone.
type clipPart struct {
	*part
	start, end int64 // offsets from the end of the header
	joiner     mpegts.Joiner
}

func (c *Clip) memory() int { return len(c.header) + clipPartMemory*len(c.parts) }

// FileName returns a name with the stream's path and the UTC time. Publishers choose their paths, so it keeps only what
// is safe in any directory.
func (c *Clip) FileName() string {
	const maxLabel = 200 // bytes
	label := unsafeInName.ReplaceAllString(proxy.RedactPath(c.renderer.Stream), "-")
	label = strings.TrimLeft(strings.ToValidUTF8(label[:min(len(label), maxLabel)], ""), "-.")
	name := cmp.Or(label, "stream") + c.Start.UTC().Format("-20060102-150405Z")
	if c.renderer.IsMP4 {
		return name + ".mp4"
	}
	return name + ".ts"
}

var unsafeInName = regexp.MustCompile(`[/\\:*?"<>|[:cntrl:]]`)

// LacksTracks reports whether the format of the clip cannot carry all recorded tracks.
func (c *Clip) LacksTracks() bool { return c.renderer.lacksTracks }

// A ChangeError is the cause of a refusal of MP4, if the range is fit for it up to a time.
type ChangeError struct{ At time.Time }

// Error implements error.
func (e ChangeError) Error() string { return "the codec changes at " + e.At.UTC().Format(time.RFC3339) }

var errNeedsTS = &proxy.Refusal{Reason: proxy.UnsupportedCodec, Detail: "MP4 cannot carry this recording; use clip.ts"}

// checkTransport refuses an MP4 whose video, or all of whose media, is only in the transport rendition.
func (c *Clip) checkTransport(ctx context.Context, a *timeshift.Archive) error {
	r := c.renderer.Range
	if len(c.parts) > 0 {
		i := slices.IndexFunc(c.parts, func(p clipPart) bool { return !p.init().HasVideo() })
		if i < 0 {
			return nil
		}
		r.Start = c.parts[i].Start
	}
	w, err := c.renderer.Window(ctx, a)
	if err != nil {
		return err
	}
	all, err := w.Segments(ctx, timeshift.TransportRendition, r)
	i := slices.IndexFunc(all, func(s *timeshift.Segment) bool { return s.IsKey })
	if i < 0 {
		return err
	}
	content, err := a.ReadOnce(ctx, all[i])
	if err == nil && (len(c.parts) == 0 || rtp.MP2T.IsKey(content[0])) {
		return errNeedsTS
	}
	return err
}

// checkClip refuses a range that cannot be a clip, or not yet.
func checkClip(r timeshift.Range, w *timeshift.Window) error {
	ranges := w.Ranges()
	switch wait := time.Until(r.End).Truncate(time.Second) + time.Second; {
	case r.IsOpen():
		return &proxy.Refusal{Reason: proxy.BadRequest, Detail: "a clip needs ?utc=TIME&duration=SECONDS"}
	case r.End.Sub(r.Start) > maxClipDuration:
		detail := fmt.Sprintf("a clip may have a duration of at most %.0f seconds", maxClipDuration.Seconds())
		return &proxy.Refusal{Reason: proxy.BadRequest, Detail: detail}
	case r.End.After(time.Now()) && r.End.After(ranges[len(ranges)-1].End):
		detail := fmt.Sprintf("the clip's range is not over yet; it ends in %v", wait)
		return &proxy.Refusal{Reason: proxy.MediaNotReady, RetryAfter: wait, Detail: detail}
	}
	return nil
}

// NewClip reads the media of a request once, to find the sizes of its parts.
func NewClip(ctx context.Context, a *timeshift.Archive, req Request) (*Clip, error) {
	c := &Clip{renderer: renderer{Request: req, read: a.ReadOnce}}
	from := cursor{Request: req, archive: a}
	var index mp4.FileIndex
	var joiner mpegts.Joiner
	hash := fnv.New64a()
	add := func(p *part) error {
		before := joiner
		data, err := c.render(ctx, p, &joiner, &index)
		if err == nil {
			c.parts = append(c.parts, clipPart{p, c.Size, c.Size + int64(len(data)), before})
			c.Size += int64(len(data))
			fmt.Fprintln(hash, p.rendition, p.Start.UnixNano(), c.Size)
		}
		return err
	}
	isEnd := func(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, ErrNotRecorded) }
	for err := error(nil); !isEnd(err); err = from.visitNext(ctx, add) {
		if err != nil {
			return nil, err
		}
		if c.memory()+index.Size() > maxClipMemory {
			return nil, &proxy.Refusal{Reason: proxy.BadRequest, Detail: "the clip has too many frames; shorten it"}
		}
	}
	if req.IsMP4 {
		if err := c.checkTransport(ctx, a); err != nil {
			return nil, err
		}
	}
	if c.Size == 0 {
		return nil, ErrNotRecorded
	}
	first, last := c.parts[0], c.parts[len(c.parts)-1]
	switch {
	case req.IsMP4 && req.IsExport:
		c.header = index.Header(0, 0)
	case req.IsMP4:
		c.header = index.Header(first.outputTime(req.Range.Start), last.outputTime(req.Range.End))
	}
	hash.Write(c.header)
	c.ETag, c.Size = fmt.Sprintf(`"%x"`, hash.Sum(nil)), c.Size+int64(len(c.header))
	c.Start, c.Warnings = req.Range.Start, c.renderer.warnings
	if first.Start.After(c.Start) {
		c.Start = first.Start
	}
	c.renderer.warnings = nil
	return c, nil
}

// render returns the bytes of a part. It adds those of MP4 to index, unless that is nil.
func (c *Clip) render(ctx context.Context, p *part, j *mpegts.Joiner, index *mp4.FileIndex) ([]byte, error) {
	if !c.renderer.IsMP4 {
		return c.renderer.ts(ctx, p, j)
	}
	chunks, err := c.renderer.chunks(ctx, p)
	var data [][]byte
	for _, x := range chunks {
		if p.hasChanged && x.Kind == media.Video {
			x.addParameterSets()
		}
		for i := range x.frames {
			data = append(data, x.frames[i].Data)
		}
		if index == nil {
			continue
		}
		if err := index.Add(x.Key, x.Language, x.Init, x.frames); err != nil {
			detail := fmt.Sprintf("%v at utc=%d; end the clip there, or use clip.ts", err, p.Start.Unix())
			return nil, &proxy.Refusal{Reason: proxy.UnsupportedCodec, Err: ChangeError{p.Start}, Detail: detail}
		}
	}
	return bytes.Join(data, nil), err
}

// NewReader returns the clip's bytes. It calls sent with the number of those that it returns.
func (c *Clip) NewReader(ctx context.Context, sent func(n int)) io.ReadSeeker {
	return io.NewSectionReader(&clipReader{Clip: *c, ctx: ctx, sent: sent, data: c.header}, 0, c.Size)
}

// A clipReader keeps the header or part that it has read last.
type clipReader struct {
	Clip // a copy, for its renderer
	ctx  context.Context
	sent func(n int)

	offset int64 // of data in the file
	data   []byte
}

var errChanged = errors.New("a segment of the clip has changed")

// ReadAt implements io.ReaderAt, but may not be called concurrently.
func (r *clipReader) ReadAt(b []byte, offset int64) (n int, err error) {
	for n < len(b) && err == nil {
		if at := offset + int64(n) - r.offset; at >= 0 && at < int64(len(r.data)) {
			n += copy(b[n:], r.data[at:])
		} else {
			err = r.load(offset + int64(n))
		}
	}
	r.sent(n)
	return n, err
}

// load makes data contain the byte at an offset within the file.
func (r *clipReader) load(offset int64) (err error) {
	headerSize := int64(len(r.header))
	if offset < headerSize {
		r.offset, r.data = 0, r.header
		return nil
	}
	i := sort.Search(len(r.parts), func(i int) bool { return headerSize+r.parts[i].end > offset })
	p := r.parts[i]
	r.offset = headerSize + p.start
	r.data, err = r.render(r.ctx, p.part, &p.joiner, nil)
	if err == nil && int64(len(r.data)) != p.end-p.start {
		r.data, err = nil, errChanged
	}
	return err
}
