package alerts

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

const dashboardFile = "../../deploy/grafana/mosaik.json"

var update = flag.Bool("update", false, "regenerate the dashboard")

// section is a collapsible row of the dashboard.
type section struct {
	title  string
	panels []panel
}

// kind is the visualization of a panel.
type kind string

const (
	stat      kind = "stat"
	alertStat kind = "alarm" // a number that is red unless it is 0
	lines     kind = "timeseries"
	timeline  kind = "state-timeline" // for series of 0 and 1
	table     kind = "table"
)

type panel struct {
	kind               kind
	title, description string
	unit               string // a Grafana unit; empty for a plain number
	width, height      int    // the grid has 24 columns; zero selects half the width and the default height
	queries            []query

	// The remaining fields apply to tables.

	hide  []string          // hidden columns
	names map[string]string // column titles, by label
	units map[string]string // units, by column title
}

// query is an expression with the legend of its series. In a table, name is the column title.
type query struct{ expr, name string }

// selectors expands the abbreviations in expressions.
var selectors = strings.NewReplacer(
	"{i}", `{instance=~"$instance"}`,
	"{g}", `{network=~"$network", instance=~"$instance", group=~"$group"}`, ", g}", `, network=~"$network", instance=~"$instance", group=~"$group"}`,
	"{}", `{network=~"$network", instance=~"$instance"}`, ", }", `, network=~"$network", instance=~"$instance"}`,
	"[]", "[$__rate_interval]",
)

type object = map[string]any

var source = object{"type": "prometheus", "uid": "${datasource}"}

// expandedSections is the number of sections that are open initially. Grafana queries the other sections only when they
// are opened.
const expandedSections = 2

// render returns the dashboard in the JSON format of Grafana 10 and later, with one line per panel.
func render(sections []section) []byte {
	var all []object // the rows, and the panels of the open rows
	y, id := 0, 0
	next := func() int { id++; return id }
	for i, s := range sections {
		row := object{"id": next(), "type": "row", "title": s.title, "collapsed": i >= expandedSections, "gridPos": object{"x": 0, "y": y, "w": 24, "h": 1}}
		y++
		panels := []object{}
		x, tallest := 0, 0
		for _, p := range s.panels {
			w, h := p.size()
			if x+w > 24 {
				x, y, tallest = 0, y+tallest, 0
			}
			o := p.object()
			o["id"] = next()
			o["gridPos"] = object{"x": x, "y": y, "w": w, "h": h}
			panels = append(panels, o)
			x, tallest = x+w, max(tallest, h)
		}
		y += tallest
		if i < expandedSections {
			row["panels"] = []object{}
			all = append(append(all, row), panels...)
		} else {
			row["panels"] = panels
			all = append(all, row)
		}
	}
	variable := func(name, label, from string) object {
		return object{
			"type": "query", "name": name, "label": label, "datasource": source, "definition": from, "query": object{"query": from, "refId": name},
			"refresh": 2, "sort": 1, "multi": true, "includeAll": true, "allValue": ".*", "current": object{"text": "All", "value": "$__all"},
		}
	}
	out := object{
		"title": "mosaik", "uid": "mosaik", "description": "Nodes, groups, streams and functions of mosaik. Generated from e2e/alerts/panels_test.go.",
		"tags": []string{"mosaik"}, "schemaVersion": 39, "editable": true, "graphTooltip": 1, "refresh": "30s", "timezone": "browser",
		"time": object{"from": "now-1h", "to": "now"}, "annotations": object{"list": []object{}},
		"templating": object{"list": []object{
			{"type": "datasource", "name": "datasource", "label": "source", "query": "prometheus"},
			variable("network", "network", "label_values(mosaik_node_info, network)"),
			variable("instance", "node", `label_values(mosaik_node_info{network=~"$network"}, instance)`),
			variable("group", "group", `label_values(mosaik_groups_online{network=~"$network"}, group)`),
		}},
	}
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	write := func(before string, v any) {
		b.WriteString(before)
		if err := enc.Encode(v); err != nil {
			panic(err)
		}
	}
	before := "{\"panels\": [\n"
	for _, o := range all {
		write(before, o)
		before = ","
	}
	b.WriteString("]\n")
	for _, name := range slices.Sorted(maps.Keys(out)) {
		write(fmt.Sprintf(",%q: ", name), out[name])
	}
	b.WriteString("}\n")
	return b.Bytes()
}

func (p panel) size() (w, h int) {
	w, h = p.width, p.height
	if w == 0 {
		w = 12
	}
	if h == 0 {
		h = 7
		if p.kind == stat || p.kind == alertStat {
			h = 4
		}
	}
	return w, h
}

func (p panel) object() object {
	o := object{"type": string(p.kind), "title": p.title, "description": p.description, "datasource": source}
	var targets []object
	for i, q := range p.queries {
		t := object{"refId": string(rune('A' + i)), "datasource": source, "expr": selectors.Replace(q.expr), "legendFormat": q.name}
		switch p.kind {
		case table:
			t["instant"], t["range"], t["format"], t["legendFormat"] = true, false, "table", ""
		case stat, alertStat:
			t["instant"], t["range"] = false, true // for the sparkline
		}
		targets = append(targets, t)
	}
	o["targets"] = targets
	defaults := object{"unit": p.unit, "min": 0}
	field := object{"defaults": defaults, "overrides": []object{}}
	o["fieldConfig"] = field
	steps := func(colors ...object) object { return object{"mode": "absolute", "steps": colors} }
	switch p.kind {
	case stat, alertStat:
		o["type"] = "stat"
		defaults["thresholds"] = steps(object{"color": "text", "value": nil})
		if p.kind == alertStat {
			defaults["thresholds"] = steps(object{"color": "green", "value": nil}, object{"color": "red", "value": 0.001})
		}
		o["options"] = object{
			"colorMode": "value", "graphMode": "area", "textMode": "value", "reduceOptions": object{"calcs": []string{"lastNotNull"}},
			"justifyMode": "auto", "orientation": "auto", "wideLayout": true, "showPercentChange": false, "percentChangeColorMode": "standard",
		}
	case lines:
		defaults["custom"] = object{"drawStyle": "line", "lineWidth": 1, "fillOpacity": 8, "showPoints": "never", "spanNulls": false}
		o["options"] = object{
			"legend":  object{"displayMode": "list", "placement": "bottom", "showLegend": true, "calcs": []string{}},
			"tooltip": object{"mode": "multi", "sort": "desc"},
		}
	case timeline:
		defaults["mappings"] = []object{{"type": "value", "options": object{
			"0": object{"text": "offline", "color": "red", "index": 0}, "1": object{"text": "online", "color": "green", "index": 1},
		}}}
		defaults["custom"] = object{"fillOpacity": 70, "lineWidth": 0}
		o["options"] = object{
			"mergeValues": true, "showValue": "never", "rowHeight": 0.8,
			"legend":  object{"displayMode": "list", "placement": "bottom", "showLegend": false, "calcs": []string{}},
			"tooltip": object{"mode": "single", "sort": "none"},
		}
	case table:
		delete(defaults, "min")
		defaults["custom"] = object{"align": "auto", "filterable": true, "inspect": false}
		o["options"] = object{"showHeader": true, "cellHeight": "sm", "frameIndex": 0}
		hidden, names := object{}, object{}
		for _, h := range p.hide {
			hidden[h] = true
		}
		for label, name := range p.names {
			names[label] = name
		}
		for i, q := range p.queries {
			if q.name != "" {
				names["Value #"+string(rune('A'+i))] = q.name
			}
		}
		o["transformations"] = []object{
			{"id": "merge", "options": object{}},
			{"id": "organize", "options": object{"excludeByName": hidden, "renameByName": names}},
		}
		var overrides []object
		for _, q := range p.queries {
			if unit := p.units[q.name]; unit != "" {
				overrides = append(overrides, object{"matcher": object{"id": "byName", "options": q.name}, "properties": []object{{"id": "unit", "value": unit}}})
			}
		}
		if overrides != nil {
			field["overrides"] = overrides
		}
	}
	return o
}

// The dashboard file matches the definitions in panels_test.go.
func TestDashboardIsCurrent(t *testing.T) {
	t.Parallel()
	want := render(dashboard)
	if *update {
		if err := os.WriteFile(dashboardFile, want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if read(t, dashboardFile) != string(want) {
		t.Errorf("%s does not match panels_test.go: run this test with -update", dashboardFile)
	}
}

// checkDashboard verifies that every query and variable of the dashboard returns data.
func checkDashboard(t *testing.T, s *server) {
	t.Helper()
	type jsonPanel struct {
		Title   string
		Targets []struct{ Expr string }
		Panels  []jsonPanel // the panels of a collapsed row
	}
	var d struct {
		Panels     []jsonPanel
		Templating struct {
			List []struct{ Name, Definition string }
		}
	}
	if err := json.Unmarshal([]byte(read(t, dashboardFile)), &d); err != nil {
		t.Fatal(err)
	}
	values := []string{"$__rate_interval", "1m"}
	for _, v := range d.Templating.List {
		values = append(values, "$"+v.Name, ".*")
	}
	chosen := strings.NewReplacer(values...)
	queries := 0
	var check func(p jsonPanel)
	check = func(p jsonPanel) {
		for _, q := range p.Targets {
			queries++
			s.waitFor("the panel "+p.Title+" has data", func() string { // One process is still being restarted.
				if series, err := s.query(chosen.Replace(q.Expr)); err != nil || len(series) == 0 {
					return fmt.Sprintf("%d series, %v: %s", len(series), err, q.Expr)
				}
				return ""
			})
		}
		for _, inner := range p.Panels {
			check(inner)
		}
	}
	for _, p := range d.Panels {
		check(p)
	}
	for _, v := range d.Templating.List {
		metric, label, ok := strings.Cut(strings.TrimSuffix(strings.TrimPrefix(v.Definition, "label_values("), ")"), "}, ")
		if !ok {
			metric, label, ok = strings.Cut(metric, ", ")
		} else {
			metric += "}"
		}
		if !ok {
			continue // the data source variable
		}
		series, err := s.query(chosen.Replace(metric))
		if err != nil || !slices.ContainsFunc(series, func(m map[string]string) bool { return m[label] != "" }) {
			t.Errorf("variable %s: %v, %v", v.Name, series, err)
		}
	}
	if queries < 40 {
		t.Error(fmt.Sprint("only ", queries, " expressions"))
	}
}
