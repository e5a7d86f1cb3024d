package vod

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"weir/proxy"
	"weir/splitter/internal/vod/asset"
)

const playlistType = "application/vnd.apple.mpegurl"

// A variant is a film of a work that can be played.
type variant struct {
	*asset.Asset
	number int
}

// variants opens all films of a work. Those that are missing or broken are left out while there is another.
func (t *Library) variants(ctx context.Context, w *work) (all []variant, err error) {
	for file := range w.films {
		o, _, wrong := t.open(ctx, w, file, true)
		if isInterrupted(ctx, wrong) {
			return nil, wrong
		}
		if wrong != nil {
			err = telling(err, wrong)
			continue
		}
		others, wrong := t.others(ctx, w, file, o.film.Variants)
		if wrong != nil {
			return nil, wrong
		}
		all = append(append(all, variant{o.film, file}), others...)
	}
	if len(all) == 0 {
		return nil, err
	}
	return all, nil
}

// others opens what a file stands for besides its first film, some at once: each takes some requests, and two segments in memory.
func (t *Library) others(ctx context.Context, w *work, file, count int) (all []variant, err error) {
	films := make([]*opened, count)
	var g errgroup.Group
	g.SetLimit(4)
	for i := 1; i < count; i++ {
		g.Go(func() error {
			defer proxy.Recover(t.log, proxy.ScopeVOD, nil)
			var err error
			if films[i], _, err = t.open(ctx, w, file+i*maxVariants, true); isInterrupted(ctx, err) {
				return err
			}
			return nil // an unplayable variant is omitted
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	for i, o := range films {
		if o != nil {
			all = append(all, variant{o.film, file + i*maxVariants})
		}
	}
	return all, nil
}

// isInterrupted reports whether an open failed for a reason that does not lie in the file. Omitting such a variant
// would put an incomplete playlist in the cache.
func isInterrupted(ctx context.Context, err error) bool {
	return errors.Is(err, errBusy) || err != nil && ctx.Err() != nil
}

// first opens the first film of a work that can be played.
func (t *Library) first(ctx context.Context, w *work) (v variant, err error) {
	for file := range w.films {
		o, _, wrong := t.open(ctx, w, file, true)
		if wrong == nil {
			return variant{o.film, file}, nil
		}
		if isInterrupted(ctx, wrong) {
			return v, wrong
		}
		err = telling(err, wrong)
	}
	return v, err
}

// telling is the error of two that says more.
func telling(before, now error) error {
	if before == nil || errors.Is(before, errNoFilm) {
		return now
	}
	return before
}

// index is the playlist that viewers are told of.
func (t *Library) index(ctx context.Context, w *work) (*answer, error) {
	all, err := t.variants(ctx, w)
	if err != nil {
		return nil, err
	}
	return multivariant(all, playlistName), nil
}

// multivariant says what each variant needs, and where its playlist is.
func multivariant(all []variant, name func(variant int) string) *answer {
	var b strings.Builder
	b.WriteString("#EXTM3U\n#EXT-X-VERSION:6\n")
	if allKeyed(all) {
		b.WriteString("#EXT-X-INDEPENDENT-SEGMENTS\n")
	}
	for _, v := range all {
		most, usual := v.Bitrates()
		fmt.Fprintf(&b, "#EXT-X-STREAM-INF:BANDWIDTH=%d,AVERAGE-BANDWIDTH=%d,CODECS=%q", most, usual, v.Head.Codecs)
		if v.Head.Width > 0 {
			fmt.Fprintf(&b, ",RESOLUTION=%dx%d", v.Head.Width, v.Head.Height)
		}
		if v.Rate >= 0.001 { // else it is one picture
			fmt.Fprintf(&b, ",FRAME-RATE=%.3f", v.Rate)
		}
		b.WriteString("\n" + name(v.number) + "\n")
	}
	return listed(playlistType, b.String())
}

func allKeyed(all []variant) bool {
	for _, v := range all {
		if !v.Keyed {
			return false
		}
	}
	return true
}

// listed is an answer that changes with the film.
func listed(kind, text string) *answer {
	h := fnv.New64a()
	h.Write([]byte(text)) //nolint:errcheck // never fails
	return &answer{code: 200, kind: kind, body: []byte(text), keeps: keepLists, tag: fmt.Sprintf("%016x", h.Sum64())}
}

// targetOf is the target duration of segments that last so long at most, in whole seconds.
func targetOf(longest time.Duration) time.Duration {
	return max(1, time.Duration(math.Round(longest.Seconds()+0.001))) * time.Second
}

// playlist lists the segments of a film.
func playlist(f *asset.Asset, number int) *answer {
	name := pieceName{variant: number, version: f.Version, track: asset.AllTracks, number: -1}
	var b strings.Builder
	b.Grow(200 + 64*len(f.Segments))
	fmt.Fprintf(&b, "#EXTM3U\n#EXT-X-VERSION:6\n#EXT-X-TARGETDURATION:%d\n#EXT-X-MEDIA-SEQUENCE:0\n#EXT-X-PLAYLIST-TYPE:VOD\n#EXT-X-MAP:URI=\"%s\"\n",
		targetOf(f.MaxSegmentDuration())/time.Second, name)
	for n, s := range f.Segments {
		name.number = n
		fmt.Fprintf(&b, "#EXTINF:%.5f,\n%s\n", s.Lasts.Seconds(), name)
	}
	b.WriteString("#EXT-X-ENDLIST\n")
	return listed(playlistType, b.String())
}

// piece answers for the names that playlists have.
func (t *Library) piece(ctx context.Context, w *work, name string) (*answer, error) {
	if n, ok := numberIn(name, ".m3u8"); ok {
		o, _, err := t.open(ctx, w, n, true)
		if err != nil {
			return nil, err
		}
		return playlist(o.film, n), nil
	}
	p, ok := parsePiece(name)
	if !ok {
		return nil, errNoFilm // another's file, that is called alike
	}
	o, from, err := t.open(ctx, w, p.variant, false)
	if err == nil && o.film.Version != p.version { // it was replaced, or this edge has not seen that yet
		o, from, err = t.open(ctx, w, p.variant, true)
	}
	if err != nil {
		return nil, err
	}
	if o.film.Version != p.version || p.loop > 0 && !channelsOf(o.film, w.every).shows(p.loop, time.Now()) {
		return nil, errNoPiece
	}
	body, err := cut(ctx, o, from, p)
	var wrong asset.FormatError
	switch {
	case errors.Is(err, errChanged):
		t.forget(o)
		return nil, errNoPiece
	case errors.Is(err, asset.ErrNotFound):
		return nil, errNoPiece
	case errors.As(err, &wrong):
		return nil, &unplayable{wrong}
	case err != nil:
		return nil, err
	}
	return &answer{code: 200, kind: "video/mp4", body: body, keeps: keepMedia, tag: strings.TrimPrefix(name, prefix)}, nil
}

func cut(ctx context.Context, o *opened, from *source, p pieceName) ([]byte, error) {
	if p.number >= 0 {
		return o.film.MuxSegment(ctx, from, p.number, p.track, time.Duration(p.loop)*o.film.Loop)
	}
	if p.track == asset.AllTracks {
		return o.film.Head.Bytes, nil
	}
	if tracks := o.film.Head.Tracks(); p.track >= 0 && p.track < len(tracks) {
		return tracks[p.track].Head, nil
	}
	return nil, asset.ErrNotFound
}

// milliseconds are those of a time, rounded.
func milliseconds(d time.Duration) int64 { return d.Round(time.Millisecond).Milliseconds() }
