package ctl

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"weir/cmd/weir/internal/cli"
)

// A streamList is the response of GET /admission/streams. Problems is filled in separately, from GET /status.json.
type streamList struct {
	Streams []struct {
		Path    string `json:"path"`
		Viewers int    `json:"viewers"`
		Rate    int64  `json:"viewer_bits_per_second,omitempty"`
	} `json:"streams"`
	Total int  `json:"total"`
	More  bool `json:"more"`

	Problems []feedProblem `json:"problems,omitempty"`
}

type feedProblem struct {
	Path    string `json:"path"`
	Problem string `json:"problem"`
}

// A feedList is the part of GET /status.json that lists the splitter's live feeds with their errors and warnings.
type feedList struct {
	Parts struct {
		Splitter struct {
			Feeds []struct {
				feedProblem
				Warnings []string `json:"warnings"`
			} `json:"feeds"`
		} `json:"splitter"`
	} `json:"parts"`
}

func (l *feedList) problems() (all []feedProblem) {
	for _, f := range l.Parts.Splitter.Feeds {
		if f.Problem != "" {
			all = append(all, f.feedProblem)
		}
		for _, warning := range f.Warnings {
			all = append(all, feedProblem{f.Path, warning})
		}
	}
	return all
}

// StreamsCommand runs weir streams, which lists the streams that have viewers.
func StreamsCommand(ctx context.Context, in cli.Invocation) error {
	fs := flag.NewFlagSet("weir streams", flag.ContinueOnError)
	b := newListCommand(fs, in)
	limit := fs.Int("limit", 100, "maximum number of rows, up to 10000")
	if err := b.parse(fs,
		"Lists the RTSP and HTTP streams that have viewers on a running edge, the most watched first."); err != nil {
		return err
	}
	return b.show(ctx, func(ctx context.Context) (any, *cli.TextTable, error) {
		var l streamList
		if err := b.do(ctx, adminRequest{method: http.MethodGet, path: "admission/streams",
			query: url.Values{"limit": {strconv.Itoa(*limit)}}}, &l); err != nil {
			return nil, nil, err
		}
		var feeds feedList
		if err := b.do(ctx, adminRequest{method: http.MethodGet, path: "status.json"}, &feeds); err != nil {
			return nil, nil, err
		}
		l.Problems = feeds.problems()
		return l, l.table(), nil
	})
}

func (l *streamList) table() *cli.TextTable {
	t := &cli.TextTable{Header: []string{"PATH", "VIEWERS", "BITRATE"}}
	for _, s := range l.Streams {
		rate := ""
		if s.Rate > 0 {
			rate = fmt.Sprintf("%.3g Mbit/s", float64(s.Rate)/1e6)
		}
		t.Rows = append(t.Rows, []string{s.Path, strconv.Itoa(s.Viewers), cmp.Or(rate, "-")})
	}
	t.Footer = cli.Plural(l.Total, "stream") + " with viewers"
	if l.More {
		t.Footer += fmt.Sprintf(", of which %d are listed", len(l.Streams))
	}
	for _, p := range l.Problems { // also of streams whose viewers were all refused
		t.Footer += "\n" + strings.Map(cli.SanitizeRune, p.Path+": "+p.Problem)
	}
	return t
}
