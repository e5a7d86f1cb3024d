package api

import "testing"

// A patch without fields must leave a source as it is, whatever its values contain.
func FuzzSourceInput(f *testing.F) {
	f.Add("p@ss#/:%", "X-Key: a,b=c#d@e%", "http:/a?b=c,d")
	f.Fuzz(func(t *testing.T, password, header, probe string) {
		in := sourceInput{URL: "http://a/b#future=1", Password: &password}
		in.Headers, in.Probe = []string{header}, probe
		target, err := in.target()
		if err != nil {
			return
		}
		out := parseTarget(target)
		again, err := out.target()
		if again != target || err != nil || out.Headers[0] != header || out.Probe != probe {
			t.Errorf("%q became %q (%v): %+v", target, again, err, out)
		}
	})
}
