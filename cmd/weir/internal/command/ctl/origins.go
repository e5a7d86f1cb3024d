package ctl

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/api"
	"weir/passthrough/origin"
)

// OriginsCommand runs weir origins, which lists an edge's origins and drains or resumes one.
func OriginsCommand(ctx context.Context, in cli.CommandInvocation) error {
	fs := flag.NewFlagSet("weir origins", flag.ContinueOnError)
	b := newListCommand(fs, in)
	drain := fs.String("drain", "", "stop sending new viewers to the origin with this `name`, and move its live "+
		"streams to other origins where possible. A URL works too, and a node's name covers all its services")
	resume := fs.String("resume", "", "put the origin or node with this `name` back into rotation")
	everywhere := fs.Bool("everywhere", false, "apply -drain or -resume at every edge of the cluster, and keep it "+
		"across restarts")
	if err := b.parse(fs, "Lists the origins and sources of a running edge with their health. To drain one before "+
		"maintenance:\n\n  weir origins -drain 10.0.0.1:554 -everywhere\n\n"+
		"It can be stopped once TOTAL, the sessions of all edges and processes, is 0."); err != nil {
		return err
	}
	name := cmp.Or(*resume, *drain)
	switch {
	case *everywhere && (*drain == "") == (*resume == ""):
		return fmt.Errorf("-everywhere needs either -drain or -resume (%w)", cli.ErrUsage)
	case name == "":
		return b.show(ctx, b.fetchOrigins)
	}
	var status origin.Status
	if err := b.do(ctx, adminRequest{method: http.MethodGet, path: "origins/list"}, &status); err != nil {
		return err
	}
	change := b.drainHere
	if *everywhere {
		change = b.drainEverywhere
	}
	done := " is draining"
	if *resume != "" {
		done = " is back in rotation"
	}
	var errs []error
	for _, name := range originNames(status.Origins, name) {
		errs = append(errs, change(ctx, name, *resume == "", name+done))
	}
	return errors.Join(errs...)
}

// originNames returns the names of the origins that target stands for: an origin's name, its URL, or the name of its
// agent.
func originNames(origins []origin.OriginStatus, target string) (names []string) {
	for _, o := range origins {
		if o.Name == target {
			return []string{target}
		}
		if o.Agent == target && !slices.Contains(names, o.Name) {
			names = append(names, o.Name)
		}
	}
	if len(names) > 0 {
		return names
	}
	if _, name, isURL := strings.Cut(target, "://"); isURL {
		return []string{strings.TrimSuffix(name, "/")}
	}
	return []string{target} // a host name, or an origin that has gone since its drain
}

// drainHere starts or ends a drain at one edge, and prints done.
func (b *listCommand) drainHere(ctx context.Context, name string, on bool, done string) error {
	r := adminRequest{method: http.MethodPatch, path: "api/v1/origins/" + name, body: map[string]bool{"draining": on}}
	err := b.call(ctx, r, b.timeout, func(res *http.Response) error {
		if res.Header.Get(api.NoteHeader) != "" {
			done += " at this edge only; use -everywhere for the whole cluster"
		}
		return b.decode(res, r, nil)
	})
	if err != nil {
		return err
	}
	fmt.Fprintln(b.in.Stdout, done)
	return nil
}

// drainEverywhere starts or ends a drain at all edges. It prints done, and the edges that may not have followed.
func (b *listCommand) drainEverywhere(ctx context.Context, name string, on bool, done string) error {
	sessions, err := b.fetchSessions(ctx)
	if err != nil {
		return err
	}
	done += " at every edge"
	if len(sessions.Uncounted) > 0 {
		done += " but these:" + describeUncounted(sessions.Uncounted)
	}
	body := map[string]bool{"draining": on, "everywhere": true}
	return b.apply(ctx, adminRequest{method: http.MethodPatch, path: "api/v1/origins/" + name, body: body}, nil, done)
}

func (b *listCommand) fetchSessions(ctx context.Context) (sessions api.OriginSessions, err error) {
	err = b.do(ctx, adminRequest{method: http.MethodGet, path: "api/v1/origin-sessions"}, &sessions)
	return sessions, err
}

// describeUncounted returns a line for each edge.
func describeUncounted(edges []api.UncountedEdge) (lines string) {
	for _, e := range edges {
		lines += fmt.Sprintf("\nedge %s %s", e.Edge, e.Reason)
	}
	return lines
}

// An originList is what weir origins shows.
type originList struct {
	origin.Status
	Cluster api.OriginSessions `json:"cluster"`
}

// total returns the sessions of all edges at an origin, and marks a count that may be too low.
func (l *originList) total(o *origin.OriginStatus) string {
	n := max(o.Sessions, l.Cluster.Sessions[o.Scheme+"://"+o.Name])
	if len(l.Cluster.Uncounted) > 0 {
		return strconv.Itoa(n) + "+?"
	}
	return strconv.Itoa(n)
}

func (b *listCommand) fetchOrigins(ctx context.Context) (any, *cli.TextTable, error) {
	var s originList
	if err := b.do(ctx, adminRequest{method: http.MethodGet, path: "origins/list"}, &s); err != nil {
		return nil, nil, err
	}
	var err error
	s.Cluster, err = b.fetchSessions(ctx)
	if err != nil {
		return nil, nil, err
	}
	t := &cli.TextTable{
		Header:         []string{"ORIGIN", "SERVES", "STATE", "SESSIONS", "CONNECTS", "FAILED", "TOTAL", "REASON"},
		TruncateColumn: 7,
	}
	for _, o := range s.Origins {
		state, since := o.State, o.Since
		if o.Trouble != "" && o.State == "up" {
			state, since = "unhealthy", o.Worse
		}
		if o.Full && state == "up" {
			state = "full"
		}
		if o.Word != "" && o.Word != "ready" {
			state = o.Word
		}
		why := cmp.Or(o.Reason, troubleCauses[o.Trouble], o.Trouble)
		if why != "" && !since.IsZero() {
			why += ", for " + cli.FormatAge(time.Since(since))
		}
		if r := o.Recent; why == "" && r.Failures > 0 {
			why = fmt.Sprintf("%d of the last %d requests failed", r.Failures, r.Requests)
		}
		t.Rows = append(t.Rows, []string{o.Name, o.Scheme + " " + cmp.Or(o.Path, firstOf(o.Pools)), state,
			strconv.Itoa(o.Sessions),
			strconv.FormatUint(o.Dials, 10), strconv.FormatUint(o.Failures, 10), s.total(&o), cmp.Or(why, "-")})
	}
	t.Footer = countOrigins(s.Origins) + describeStreams(s.Origins)
	if len(s.Cluster.Drained) > 0 {
		t.Footer += "\ndrained at every edge: " + strings.Join(s.Cluster.Drained, ", ")
	}
	if len(s.Cluster.Uncounted) > 0 {
		t.Footer += "\nTOTAL may lack sessions, because" + describeUncounted(s.Cluster.Uncounted)
	}
	return s, t, nil
}

// countOrigins says how many origins and sources there are, and how many are up. The addresses that one agent reports
// are one origin, which is up if all of them are.
func countOrigins(all []origin.OriginStatus) string {
	origins, sources := map[string]bool{}, map[string]bool{}
	for _, o := range all {
		group, key := origins, cmp.Or(o.Agent, o.Scheme+"://"+o.Name)
		if o.Path != "" {
			group, key = sources, o.Path+" "+o.Name
		}
		isUp := o.State == "up" && o.Trouble == "" && o.Word != "draining"
		wasUp, isKnown := group[key]
		group[key] = isUp && (wasUp || !isKnown)
	}
	switch {
	case len(sources) == 0:
		return countUp(origins, "origin")
	case len(origins) == 0:
		return countUp(sources, "source")
	}
	return countUp(origins, "origin") + "; " + countUp(sources, "source")
}

func countUp(isUp map[string]bool, noun string) string {
	up := 0
	for _, ok := range isUp {
		if ok {
			up++
		}
	}
	return fmt.Sprintf("%s, %d up", cli.Plural(len(isUp), noun), up)
}

// maxListedStreams limits the streams that the table names for one origin. The JSON output has the others.
const maxListedStreams = 20

// describeStreams returns a line for each origin that serves streams.
func describeStreams(origins []origin.OriginStatus) string {
	var lines strings.Builder
	for _, o := range origins {
		if len(o.Streams) == 0 {
			continue
		}
		listed := o.Streams[:min(len(o.Streams), maxListedStreams)]
		paths := strings.Map(cli.SanitizeRune, strings.Join(listed, ", "))
		fmt.Fprintf(&lines, "\n%s://%s serves %s", o.Scheme, o.Name, paths)
		if more := len(o.Streams) - len(listed); more > 0 {
			fmt.Fprintf(&lines, " and %d more", more)
		}
	}
	return lines.String()
}

// firstOf returns the first path, followed by an ellipsis if there are more.
func firstOf(all []string) string {
	switch len(all) {
	case 0:
		return "/"
	case 1:
		return all[0]
	}
	return all[0] + " …"
}

// troubleCauses maps the values of an origin's "trouble" field in the admin API to the wording that the log uses.
var troubleCauses = map[string]string{
	"refuses the password":                   "authentication failed",
	"wants a password, and its URL has none": "credentials required",
	"has no such stream":                     "stream not found",
}
