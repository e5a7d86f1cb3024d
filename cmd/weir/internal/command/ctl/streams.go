package ctl

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/api"
	"weir/proxy/monitor/stream"
)

// A streamList is the output of weir streams -json.
type streamList struct {
	Streams  []listedStream  `json:"streams"`
	Total    int             `json:"total"`
	More     bool            `json:"more"`
	Problems []streamProblem `json:"problems,omitempty"`
	Pushes   []stream.Push   `json:"pushes,omitempty"`
}

// A listedStream is a live stream, or else a path that admission control has viewers of, which has no state.
type listedStream struct {
	api.Stream
	ViewerBitrate int64 `json:"viewer_bits_per_second,omitempty"`
}

type streamProblem struct {
	Path    string `json:"path"`
	Problem string `json:"problem"`
}

// StreamsCommand runs weir streams, which lists the streams with their state.
func StreamsCommand(ctx context.Context, in cli.CommandInvocation) error {
	fs := flag.NewFlagSet("weir streams", flag.ContinueOnError)
	b := newListCommand(fs, in)
	limit := fs.Uint("limit", 0, "maximum number of rows; 0 lists all")
	if err := b.parse(fs, "Lists the configured live streams of a running edge with their state, and all other "+
		"streams that have viewers, the most watched first. Packagers and pushes follow the table."); err != nil {
		return err
	}
	return b.show(ctx, func(ctx context.Context) (any, *cli.TextTable, error) {
		var watched streamList
		if err := b.do(ctx, adminRequest{method: http.MethodGet, path: "admission/streams",
			query: url.Values{"limit": {"10000"}}}, &watched); err != nil {
			return nil, nil, err
		}
		live, err := fetchAll[listedStream](ctx, b, "api/v1/streams")
		if err != nil {
			return nil, nil, err
		}
		l := newStreamList(live, watched.Streams, *limit)
		l.Pushes, err = fetchAll[stream.Push](ctx, b, "api/v1/pushes")
		if err != nil {
			return nil, nil, err
		}
		return l, l.table(), nil
	})
}

// fetchAll reads all pages of a list.
func fetchAll[T any](ctx context.Context, b *listCommand, path string) (all []T, err error) {
	r := adminRequest{method: http.MethodGet, path: path, query: url.Values{"limit": {"5000"}}}
	for {
		var page api.ListPage[T]
		err := b.do(ctx, r, &page)
		all = append(all, page.Items...)
		if err != nil || page.NextCursor == "" {
			return all, err
		}
		r.query.Set("cursor", page.NextCursor)
	}
}

func newStreamList(live, watched []listedStream, limit uint) streamList {
	l, index := streamList{Streams: append([]listedStream{}, live...)}, map[string]int{}
	for i, s := range live {
		index[s.Path] = i
		for _, warning := range s.Warnings {
			l.Problems = append(l.Problems, streamProblem{s.Path, warning})
		}
	}
	for _, w := range watched {
		if strings.HasSuffix(w.Path, "/(publisher)") { // the slot of a stream's publisher
			continue
		}
		path, _, _ := strings.Cut(w.Path, "?")
		if i, ok := index[path]; !ok {
			l.Streams = append(l.Streams, w)
		} else if s := &l.Streams[i]; s.Query == "" { // relayed sessions are known only to admission control
			s.Viewers, s.ViewerBitrate = max(s.Viewers, w.Viewers), w.ViewerBitrate
		}
	}
	slices.SortStableFunc(l.Streams, func(a, b listedStream) int { return b.Viewers - a.Viewers })
	l.Total = len(l.Streams)
	if limit > 0 && uint(l.Total) > limit {
		l.Streams, l.More = l.Streams[:limit], true
	}
	return l
}

func (l *streamList) table() *cli.TextTable {
	t := &cli.TextTable{
		Header: []string{
			"PATH", "VIEWERS", "STATE", "CODECS", "RESOLUTION", "BITRATE", "FPS", "LAG", "LOSS", "ERROR",
		},
		TruncateColumn: 9,
	}
	for _, s := range l.Streams {
		t.Rows = append(t.Rows, s.row())
	}
	t.Footer = cli.Plural(l.Total, "stream")
	if l.More {
		t.Footer += fmt.Sprintf(", of which %d are listed", len(l.Streams))
	}
	for _, s := range l.Streams {
		t.Footer += s.packagerLine()
	}
	for _, p := range l.Problems {
		t.Footer += "\n" + strings.Map(cli.SanitizeRune, p.Path+": "+p.Problem)
	}
	for _, p := range l.Pushes {
		t.Footer += pushLines(p)
	}
	return t
}

func (s *listedStream) row() []string {
	var codecs []string
	var resolution, bitrate, failure string
	var frameRate float64
	for _, t := range s.Tracks {
		codecs = append(codecs, t.Codec)
		frameRate = cmp.Or(frameRate, t.FrameRate)
		if t.Width > 0 {
			resolution = fmt.Sprintf("%dx%d", t.Width, t.Height)
		}
	}
	if rate := cmp.Or(s.BitrateIn, s.ViewerBitrate); rate > 0 {
		bitrate = formatBitrate(rate)
	}
	if s.State == stream.Failed {
		failure = s.LastError
	}
	if failure != "" && !s.Since.IsZero() {
		failure += ", for " + cli.FormatAge(time.Since(s.Since))
	}
	row := []string{
		s.Key.String(), strconv.Itoa(s.Viewers), s.Label(), strings.Join(codecs, ", "), resolution, bitrate,
		formatFigure("%.4g", frameRate), formatFigure("%.1fs", s.Lag), formatFigure("%.1f%%", 100*s.LossRatio), failure,
	}
	for i := range row {
		row[i] = cmp.Or(row[i], "-")
	}
	return row
}

// packagerLine names the stream's packager and spares below the table. It returns "" if there is no packager.
func (s *listedStream) packagerLine() string {
	if s.Packager == "" {
		return ""
	}
	spares := "no spare"
	if len(s.Spares) > 0 {
		spares = "spare at " + strings.Join(s.Spares, " and ")
	}
	line := fmt.Sprintf("%s: packaged by %s, %s", s.Key.String(), s.Packager, spares)
	return "\n" + strings.Map(cli.SanitizeRune, line)
}

// formatFigure returns "" for 0.
func formatFigure(format string, v float64) string {
	if v == 0 {
		return ""
	}
	return fmt.Sprintf(format, v)
}

func formatBitrate(rate int64) string {
	v, units := float64(rate), []string{"bit/s", "kbit/s", "Mbit/s", "Gbit/s"}
	for v >= 999.5 && len(units) > 1 {
		v, units = v/1000, units[1:]
	}
	return fmt.Sprintf("%.3g %s", v, units[0])
}

// pushLines describes a push below the table of weir streams, with one line for each of its streams.
func pushLines(p stream.Push) (text string) {
	if len(p.Streams) == 0 {
		p.Streams = []stream.PushStatus{p.PushStatus}
	}
	for _, s := range p.Streams {
		line := fmt.Sprintf("%s: push %s to %s: %s", s.Path, p.ID, p.Server, s.State)
		switch s.State {
		case stream.PushSending:
			line += ", " + formatBitrate(s.Bitrate)
		case stream.PushFailed:
			line += ": " + s.LastError
		}
		text += "\n" + strings.Map(cli.SanitizeRune, line)
	}
	return text
}
