package admin

import (
	"fmt"
	"strings"
	"time"
)

// problem describes what is wrong with the origin, or returns "".
func (o *originStatus) problem() string {
	switch {
	case o.Problem != "":
		return o.Problem + sinceSuffix(o.ProblemSince)
	case o.State == "down":
		return "is down" + sinceSuffix(o.Since) + reasonSuffix(o.Reason)
	case o.State == "ejected":
		return "is temporarily ejected after failed requests" + reasonSuffix(o.Reason)
	case o.AgentState == "unwell":
		return "is reported unhealthy by its agent"
	}
	return ""
}

func reasonSuffix(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}

// sinceSuffix returns " since" and the time t, with the date if t is more than 12 hours ago.
func sinceSuffix(t time.Time) string {
	switch now := time.Now(); {
	case t.IsZero():
		return ""
	case now.Sub(t) < 12*time.Hour:
		return " since " + t.Local().Format("15:04")
	default:
		return " since " + t.Local().Format("2 Jan 15:04")
	}
}

// problems returns one sentence per problem, the most severe first.
func (a *Admin) problems(snap *statusPageModel, checks []readinessResult) (all []string) {
	if a.draining.Load() {
		all = append(all, "This edge is shutting down, and accepts no new viewers.")
	}
	originsReason := ""
	for _, c := range checks {
		if c.Name == "origins" {
			originsReason = c.Reason // other parts may repeat it
		}
	}
	for _, c := range checks {
		if c.State == stateOK || c.Name == "origins" && snap.hasOriginProblem() ||
			c.Name != "origins" && originsReason != "" && strings.Contains(originsReason, c.Reason) {
			continue
		}
		all = append(all, fmt.Sprintf("%s: %s.", c.Name, c.Reason))
	}
	for _, o := range snap.Origins.Origins {
		switch reason := o.problem(); {
		case reason == "":
		case o.Path != "":
			all = append(all, fmt.Sprintf("Camera %s %s.", o.Path, reason))
		default:
			all = append(all, fmt.Sprintf("Origin %s %s.", o.Name, reason))
		}
	}
	for _, f := range snap.Splitter.Feeds {
		if f.Problem != "" {
			all = append(all, fmt.Sprintf("Stream %s: %s.", f.name(), f.Problem))
		}
	}
	for i := range all {
		all[i] = truncate(all[i])
	}
	return all
}

// hasOriginProblem reports whether any origin has a problem.
func (snap *statusPageModel) hasOriginProblem() bool {
	for i := range snap.Origins.Origins {
		if snap.Origins.Origins[i].problem() != "" {
			return true
		}
	}
	return false
}
