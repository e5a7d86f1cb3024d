package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
)

// A streamList is what /admission/streams answers.
type streamList struct {
	Streams []struct {
		Path    string `json:"path"`
		Viewers int    `json:"viewers"`
		Rate    int64  `json:"viewer_bits_per_second,omitempty"`
	} `json:"streams"`
	Total int  `json:"total"`
	More  bool `json:"more"`
}

// streamsCommand lists what is watched on a running node.
func streamsCommand(ctx context.Context, in invocation) error {
	fs := flag.NewFlagSet("weir streams", flag.ContinueOnError)
	b := newBoard(fs, in)
	limit := fs.Int("limit", 100, "how many to list, up to 10000")
	if err := b.parse(fs, "Lists what is watched on a running node, over RTSP and HTTP, with the most viewers first."); err != nil {
		return err
	}
	return b.show(ctx, func(ctx context.Context) (any, *listing, error) {
		var l streamList
		if err := b.do(ctx, adminRequest{method: http.MethodGet, path: "admission/streams", query: url.Values{"limit": {strconv.Itoa(*limit)}}}, &l); err != nil {
			return nil, nil, err
		}
		return l, l.listing(), nil
	})
}

func (l *streamList) listing() *listing {
	t := &listing{head: []string{"PATH", "VIEWERS", "EACH"}}
	for _, s := range l.Streams {
		rate := ""
		if s.Rate > 0 {
			rate = fmt.Sprintf("%.3g Mbit/s", float64(s.Rate)/1e6)
		}
		t.rows = append(t.rows, []string{s.Path, strconv.Itoa(s.Viewers), cmp.Or(rate, "-")})
	}
	t.below = counted(l.Total, "stream") + " watched"
	if l.More {
		t.below += fmt.Sprintf(", of which %d are listed", len(l.Streams))
	}
	return t
}

// drainCommand has load balancers send nobody to a running node.
func drainCommand(ctx context.Context, in invocation) error {
	fs := flag.NewFlagSet("weir drain", flag.ContinueOnError)
	b := &board{adminClient: newAdminClient(fs), in: in}
	end := fs.Bool("end", false, "have them send viewers again")
	if err := b.parse(fs, "Has load balancers send nobody new to a running node, whose /readyz then says 503. Nobody is refused, and nobody has to leave."); err != nil {
		return err
	}
	method, done := http.MethodPut, "the node drains"
	if *end {
		method, done = http.MethodDelete, "the node takes viewers again"
	}
	if err := b.do(ctx, adminRequest{method: method, path: "admission/drain"}, new(any)); err != nil {
		return err
	}
	fmt.Fprintln(in.stdout, done)
	return nil
}
