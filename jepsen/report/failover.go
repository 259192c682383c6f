package report

import (
	_ "embed"
	"errors"
	"fmt"
	"html/template"
	"io"
	"math"
	"slices"
	"strings"

	"flashkv/jepsen/check"
	"flashkv/jepsen/history"
)

//go:embed failover.svg
var failoverText string

var failoverTemplate = template.Must(template.New("failover").Parse(failoverText))

// ErrNoFailover says that no leader was lost in a run, so there is nothing to draw.
var ErrNoFailover = errors.New("no fault cost a leader its place")

const (
	pictureWidth  = 860.0
	pictureHeight = 300.0
	pictureTop    = 96.0
	pictureBottom = 262.0
	pictureLeft   = 70.0
	pictureSlice  = int64(50e6)
	pictureBefore = int64(2e9)
	pictureAfter  = int64(2e9)
	failoverMax   = int64(5e9) // what leads later came of something else
)

type picture struct {
	Width, Height, InnerWidth, InnerHeight float64
	Left, Right, Bottom                    float64
	MarkTop, MarkText, TickText            float64
	Title, Subtitle                        string
	Gap                                    bar
	Grid                                   []gridLine
	OK, Other                              string
	Fault, Leader                          mark
	Ticks                                  []mark
}

// failover is a fault that struck the leader, and the moment when another one led.
type failover struct {
	fault  history.Event
	leader history.Event
}

// findFailover prefers one with nothing else around it, and a leader that was killed: everybody knows what that is.
func findFailover(h *history.History) (failover, bool) {
	var best, now failover
	most, leader, open := 0, "", false
	for _, event := range h.Events {
		switch {
		case event.Kind == leaderKind && len(event.Nodes) == 1:
			if open && event.Nodes[0] != leader && event.Time-now.fault.Time <= failoverMax {
				now.leader = event
				worth := 1
				if now.fault.Kind == "kill" {
					worth++
				}
				if now.alone(h) {
					worth += 2
				}
				if worth > most {
					best, most = now, worth
				}
			}
			leader, open = event.Nodes[0], false
		case !event.Ends && leader != "" && slices.Contains(event.Nodes, leader) && event.Time >= pictureBefore:
			now.fault, open = event, true
			now.fault.Nodes = []string{leader}
		}
	}
	return best, most > 0
}

// alone tells whether nothing else begins in the time that a picture shows.
func (f failover) alone(h *history.History) bool {
	return !slices.ContainsFunc(h.Events, func(event history.Event) bool {
		return !event.Ends && event.Time != f.fault.Time && event.Time != f.leader.Time &&
			event.Time > f.fault.Time-pictureBefore && event.Time < f.leader.Time+pictureAfter
	})
}

// Failover draws how clients fared when a leader was lost: an SVG for a README.
func Failover(to io.Writer, h *history.History) error {
	found, any := findFailover(h)
	if !any {
		return ErrNoFailover
	}
	return failoverTemplate.Execute(to, newPicture(h, found))
}

func newPicture(h *history.History, found failover) *picture {
	begin, end := found.fault.Time-pictureBefore, found.leader.Time+pictureAfter
	p := &picture{Width: pictureWidth, Height: pictureHeight, InnerWidth: pictureWidth - 1, InnerHeight: pictureHeight - 1, Left: pictureLeft,
		Right: pictureWidth - 20, Bottom: pictureBottom, MarkTop: pictureTop - 24, MarkText: pictureTop - 12, TickText: pictureBottom + 20}
	x := func(time int64) float64 {
		return round(p.Left + float64(time-begin)/float64(end-begin)*(p.Right-p.Left))
	}
	end -= (end - begin) % pictureSlice
	count := int((end - begin) / pictureSlice)
	ok, other := make([]float64, count), make([]float64, count)
	most := 1.0
	last, first := begin, end // answers before and after the time without any
	middle := (found.fault.Time + found.leader.Time) / 2
	unknown := 0
	for i := range h.Ops {
		op := &h.Ops[i]
		// A feed goes on at any node without a leader, which would make the time without one look shorter.
		if op.End < begin || op.End >= end || !asks(op) || op.Kind == check.FeedOpen {
			continue
		}
		at := (op.End - begin) / pictureSlice
		if op.Outcome == history.Unknown {
			other[at]++
			unknown++
		}
		if op.Outcome != history.OK {
			continue
		}
		ok[at]++
		most = math.Max(most, ok[at])
		if op.End < middle {
			last = max(last, op.End)
		} else {
			first = min(first, op.End)
		}
	}
	y := func(value float64) float64 { return round(pictureBottom - value/most*(pictureBottom-pictureTop)) }
	columns := func(values, below []float64) string {
		var text strings.Builder
		width := x(begin+pictureSlice) - x(begin) - 1
		for i, value := range values {
			if value == 0 {
				continue
			}
			base := 0.0
			if below != nil {
				base = below[i]
			}
			fmt.Fprintf(&text, "M%g,%gh%gV%gh-%gZ", x(begin+int64(i)*pictureSlice), y(base), round(width), y(math.Min(base+value, most)), round(width))
		}
		return text.String()
	}
	p.OK, p.Other = columns(ok, nil), columns(other, ok)
	second := float64(1e9 / pictureSlice)
	for _, value := range ticks(most*second, 4) {
		p.Grid = append(p.Grid, gridLine{y(value / second), y(value/second) + 4, thousands(int(value))})
	}
	p.Gap = bar{X: x(last), Y: pictureTop, Width: round(x(first) - x(last)), Height: pictureBottom - pictureTop}
	p.Fault = mark{x(found.fault.Time), fmt.Sprintf("%s: %s", found.fault.Nodes[0], found.fault.Kind)}
	p.Leader = mark{x(found.leader.Time), fmt.Sprintf("%s leads %s later", found.leader.Nodes[0], duration(found.leader.Time-found.fault.Time))}
	for time := -pictureBefore; found.fault.Time+time < end; time += 1e9 {
		label := fmt.Sprintf("%+d s", time/1e9)
		if time == 0 {
			label = "0"
		}
		p.Ticks = append(p.Ticks, mark{x(found.fault.Time + time), label})
	}
	p.Title = fmt.Sprintf("A leader is lost: nothing is acknowledged for %s", duration(first-last))
	p.Subtitle = "Blue: operations acknowledged in a second, by all nodes."
	if unknown > 0 {
		p.Subtitle += fmt.Sprintf(" Red: %d whose outcome nobody can tell.", unknown)
	}
	return p
}
