package hlssource

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"weir/proxy/format/playlist"
)

// A download is the request for a file of a playlist, or for a byte range of one.
type download struct {
	playlist.Range
	base     *url.URL
	target   time.Duration // of the playlist
	duration time.Duration // 0 unless it is a segment of the main playlist
	maxBytes int64
}

// downloadOf returns the download of the listed segment with a media sequence number.
func (l *playlistFollower) downloadOf(sequence uint64, maxBytes int64) download {
	s := &l.latest.Segments[sequence-l.latest.First()]
	d := download{Range: s.Range, base: l.currentURL, target: l.latest.Target, maxBytes: maxBytes}
	if !l.isOptional && !l.isExtra {
		d.duration = s.Length
	}
	return d
}

// fetch downloads the next segment, or a file that it needs.
func (l *playlistFollower) fetch(ctx context.Context, r playlist.Range, limit int64, memory []byte) ([]byte, error) {
	d := l.downloadOf(l.next, limit)
	if d.Range != r {
		d.Range, d.duration = r, 0
	} else if data := l.ahead.take(ctx, l.aheadKeyOf(l.next)); data != nil {
		return data, nil
	}
	return l.download(ctx, d, memory)
}

// download reads into memory if that is large enough. It may be called concurrently.
func (l *playlistFollower) download(ctx context.Context, d download, memory []byte) ([]byte, error) {
	u, err := resolve(d.base, d.URI)
	if err != nil {
		return nil, err
	}
	fields := http.Header{}
	if d.Size > 0 {
		fields.Set("Range", fmt.Sprintf("bytes=%d-%d", d.Offset, d.Offset+d.Size-1))
	}
	ctx, leave := l.gate.enter(ctx, l.isExtra)
	defer leave()
	began := time.Now()
	res, err := l.client.Get(ctx, u, fields)
	if err != nil {
		return nil, err
	}
	l.progress.latency.Store(int64(time.Since(began)))
	l.client.Feed.Uplink().Pace(ctx, res, d.duration)
	defer res.Body.Close()
	var body io.Reader = &progressReader{body: res.Body, progress: l.progress, due: began.Add(d.target)}
	if d.Size > 0 && res.StatusCode == http.StatusOK { // the server ignores Range, and sends the whole file
		if _, err := io.CopyN(io.Discard, body, d.Offset); err != nil {
			return nil, fmt.Errorf("skip to a byte range: %w", err)
		}
		body = io.LimitReader(body, d.Size)
	}
	return readAll(body, cmp.Or(d.Size, res.ContentLength), d.maxBytes, memory)
}

var errTooLarge = errors.New("too large")

// readAll reads at most limit bytes, into memory if that is large enough. The declared size is only a hint for the
// allocation.
func readAll(body io.Reader, size, limit int64, memory []byte) ([]byte, error) {
	if room := min(max(size, 0), limit) + bytes.MinRead; int64(cap(memory)) < room {
		memory = make([]byte, 0, room)
	}
	b := bytes.NewBuffer(memory[:0])
	if size <= limit {
		if _, err := b.ReadFrom(io.LimitReader(body, limit+1)); err != nil {
			return nil, err
		}
		size = int64(b.Len())
	}
	if size > limit {
		return nil, fmt.Errorf("%w: the limit is %d MiB", errTooLarge, limit>>20)
	}
	return b.Bytes(), nil
}
