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
func ViewersCommand(ctx context.Context, in cli.CommandInvocation) error {
	fs := flag.NewFlagSet("weir viewers", flag.ContinueOnError)
	v := &viewersCommand{listCommand: newListCommand(fs, in)}
	fs.StringVar(&v.kick, "kick", "",
		"disconnect the viewer with this `ID`, and block it from that stream for a minute or -for")
	fs.StringVar(&v.ban, "ban", "",
		"disconnect all viewers from this `address` or CIDR prefix, and block them for a day or -for")
	fs.StringVar(&v.unban, "unban", "", "lift the ban on an `address` or CIDR prefix")
	fs.DurationVar(&v.duration, "for", 0, "duration of -kick or -ban, such as 90s or 24h")
	fs.StringVar(&v.path, "path", "", "list only viewers of this `path` or below it")
	fs.StringVar(&v.user, "user", "", "list only viewers with this user `name`")
	fs.StringVar(&v.address, "address", "", "list only viewers from this `address` or CIDR prefix")
	fs.IntVar(&v.limit, "limit", 100, "maximum number of rows, up to 10000")
	if err := v.parse(fs,
		"Lists the viewers of a running edge, the newest first. It can also kick viewers and ban addresses:\n\n"+
			"  weir viewers -path /live -watch\n  weir viewers -ban 192.0.2.0/24 -for 2h"); err != nil {
		return err
	}
	switch {
	case v.kick != "":
		return v.modify(ctx, http.MethodDelete, "admission/viewers/"+v.kick, "viewer "+v.kick+" kicked")
	case v.ban != "":
		return v.modify(ctx, http.MethodPut, "admission/bans/"+v.ban, v.ban+" banned")
	case v.unban != "":
		return v.modify(ctx, http.MethodDelete, "admission/bans/"+v.unban, v.unban+" unbanned")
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

func (v *viewersCommand) fetch(ctx context.Context) (any, *cli.TextTable, error) {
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
	t := &cli.TextTable{Header: []string{"ID", "ADDRESS", "USER", "PATH", "PROTOCOL", "AGE", "SENT"}, TruncateColumn: 3}
	for _, w := range l.Viewers {
		t.Rows = append(t.Rows, []string{
			w.ID, w.Address, cmp.Or(w.User, "-"), w.Path, w.Protocol, cli.FormatAge(time.Since(w.Since)),
			cli.FormatBytes(float64(w.Bytes)),
		})
	}
	t.Footer = cli.Plural(l.Total, "viewer")
	if l.More {
		t.Footer += fmt.Sprintf(", of which the newest %d are listed", len(l.Viewers))
	}
	return l, t, nil
}
