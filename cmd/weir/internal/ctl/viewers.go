package ctl

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"weir/cmd/weir/internal/cli"
)

// A viewerList is the response of GET /admission/viewers.
type viewerList struct {
	Viewers []struct {
		ID       string    `json:"id"`
		Address  string    `json:"address"`
		User     string    `json:"user,omitempty"`
		Path     string    `json:"path"`
		Protocol string    `json:"protocol"`
		Since    time.Time `json:"since"`
		Bytes    int64     `json:"sent_bytes"`
	} `json:"viewers"`
	Total int  `json:"total"`
	More  bool `json:"more"`
}

// A viewersCommand is one run of weir viewers.
type viewersCommand struct {
	*listCommand
	kick, ban, unban    string
	path, user, address string
	limit               int
	duration            time.Duration
}

// ViewersCommand runs weir viewers, which lists, kicks and bans viewers.
func ViewersCommand(ctx context.Context, in cli.Invocation) error {
	fs := flag.NewFlagSet("weir viewers", flag.ContinueOnError)
	v := &viewersCommand{listCommand: newListCommand(fs, in)}
	fs.StringVar(&v.kick, "kick", "", "throw out the viewer with this `ID`. They may not come back to that stream for a minute, or for -for")
	fs.StringVar(&v.ban, "ban", "", "throw out all viewers of this `address` or prefix, and keep them out for a day, or for -for")
	fs.StringVar(&v.unban, "unban", "", "let an `address` or prefix in again")
	fs.DurationVar(&v.duration, "for", 0, "how long -kick and -ban hold, such as 90s or 24h")
	fs.StringVar(&v.path, "path", "", "list viewers of this `path` and of all below it")
	fs.StringVar(&v.user, "user", "", "list viewers with this `name` in their credentials")
	fs.StringVar(&v.address, "address", "", "list viewers of this `address` or prefix")
	fs.IntVar(&v.limit, "limit", 100, "how many to list, up to 10000")
	if err := v.parse(fs, "Lists who watches on a running node, the newest first. It can throw viewers out and ban addresses, for example:\n\n"+
		"  weir viewers -path /live -watch\n  weir viewers -ban 192.0.2.0/24 -for 2h"); err != nil {
		return err
	}
	switch {
	case v.kick != "":
		return v.modify(ctx, http.MethodDelete, "admission/viewers/"+v.kick, "viewer "+v.kick+" thrown out")
	case v.ban != "":
		return v.modify(ctx, http.MethodPut, "admission/bans/"+v.ban, v.ban+" banned")
	case v.unban != "":
		return v.modify(ctx, http.MethodDelete, "admission/bans/"+v.unban, v.unban+" let in again")
	}
	return v.show(ctx, v.fetch)
}

// modify sends a kick, ban or unban request, and prints done if it succeeds.
func (v *viewersCommand) modify(ctx context.Context, method, path, done string) error {
	query := url.Values{}
	if v.duration != 0 {
		query.Set("for", v.duration.String())
	}
	if err := v.do(ctx, adminRequest{method: method, path: path, query: query}, new(any)); err != nil {
		return err
	}
	fmt.Fprintln(v.in.Stdout, done)
	return nil
}

func (v *viewersCommand) fetch(ctx context.Context) (any, *cli.Table, error) {
	query := url.Values{"limit": {strconv.Itoa(v.limit)}}
	for name, value := range map[string]string{"path": v.path, "user": v.user, "address": v.address} {
		if value != "" {
			query.Set(name, value)
		}
	}
	var l viewerList
	if err := v.do(ctx, adminRequest{method: http.MethodGet, path: "admission/viewers", query: query}, &l); err != nil {
		return nil, nil, err
	}
	t := &cli.Table{Header: []string{"ID", "ADDRESS", "USER", "PATH", "VIA", "SINCE", "SENT"}, TruncateColumn: 3}
	for _, w := range l.Viewers {
		t.Rows = append(t.Rows, []string{w.ID, w.Address, cmp.Or(w.User, "-"), w.Path, w.Protocol, cli.FormatAge(time.Since(w.Since)), cli.FormatBytes(float64(w.Bytes))})
	}
	t.Footer = cli.Plural(l.Total, "viewer")
	if l.More {
		t.Footer += fmt.Sprintf(", of whom the newest %d are listed", len(l.Viewers))
	}
	return l, t, nil
}
