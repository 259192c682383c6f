package check

import (
	"fmt"
	"sort"
	"strings"

	"flashkv/jepsen/history"
)

// listedMax bounds what Describe lists of a long answer.
const listedMax = 8

// Describe says in a few words what an operation asked and was answered.
func Describe(op *history.Op) string {
	text := ask(op)
	switch op.Outcome {
	case history.Fail:
		return text + ": refused"
	case history.Unknown:
		return text + ": unknown"
	}
	if told := answer(op.Result); told != "" {
		return text + " → " + told
	}
	return text
}

func ask(op *history.Op) string {
	verb := op.Kind
	if at := strings.IndexByte(verb, ' '); at >= 0 {
		verb = verb[at+1:]
	}
	switch input := op.Input.(type) {
	case Write:
		if input.Value == "" {
			return "delete"
		}
		return fmt.Sprintf("write %q", input.Value)
	case Swap:
		return fmt.Sprintf("swap %q for %q", input.Old, input.New)
	case Add:
		return fmt.Sprintf("add %d", input.By)
	case Once:
		return fmt.Sprintf("add %d as %s/%d", input.By, input.ID, input.Sequence)
	case Member:
		return fmt.Sprintf("add %q", input.Value)
	case Job:
		return fmt.Sprintf("push %q", input.Value)
	case Txn:
		return steps(input, op.Result)
	case Transfer:
		return fmt.Sprintf("move %d from %s to %s", input.Amount, input.From, input.To)
	case Balances:
		return "open " + balances(input)
	case Take:
		if op.Kind == LockFree {
			return "free as " + input.Owner
		}
		return fmt.Sprintf("%s as %s for %d ms", verb, input.Owner, input.Milliseconds)
	case Changes:
		return "write " + listChanges(input.Changes)
	case Opening:
		if input.Revision < 0 {
			return fmt.Sprintf("%s %q", verb, input.Prefix)
		}
		return fmt.Sprintf("%s %q at %d", verb, input.Prefix, input.Revision)
	case Expiring:
		if input.Value == "" {
			return fmt.Sprintf("expire in %d ms", input.Milliseconds)
		}
		return fmt.Sprintf("set %q for %d ms", input.Value, input.Milliseconds)
	}
	return verb
}

func answer(result any) string {
	switch result := result.(type) {
	case Register:
		if result.Value == "" {
			return "nothing"
		}
		return fmt.Sprintf("%q", result.Value)
	case Job:
		return answer(Register{Value: result.Value})
	case Swapped:
		return yes(result.Done)
	case Held:
		return yes(result.Held)
	case Count:
		return fmt.Sprint(result.Value)
	case Span:
		return fmt.Sprintf("%d to %d", result.Low, result.High)
	case Members:
		return few(result.Values)
	case Balances:
		return balances(result)
	case Taken:
		if result.Token == 0 {
			return "another's"
		}
		return fmt.Sprintf("token %d", result.Token)
	case Revision:
		return fmt.Sprintf("from %d", result.Revision)
	case Message:
		return strings.TrimSpace(fmt.Sprintf("%d %s", result.Revision, listChanges(result.Changes)))
	case Range:
		return fmt.Sprintf("%d keys at %d", len(result.Entries), result.Revision)
	}
	return ""
}

func yes(done bool) string {
	if done {
		return "yes"
	}
	return "no"
}

func few(words []string) string {
	if more := len(words) - listedMax; more > 0 {
		return fmt.Sprintf("{%s … %d more}", strings.Join(words[:listedMax], " "), more)
	}
	return "{" + strings.Join(words, " ") + "}"
}

func steps(txn Txn, result any) string {
	if told, ok := result.(Txn); ok {
		txn = told
	}
	var words []string
	for _, step := range txn.Steps {
		switch {
		case step.Append != 0:
			words = append(words, fmt.Sprintf("%s+%d", step.Key, step.Append))
		case result == nil:
			words = append(words, step.Key+"?")
		case len(step.List) > listedMax:
			words = append(words, fmt.Sprintf("%s=[… %s", step.Key, strings.TrimPrefix(fmt.Sprint(step.List[len(step.List)-listedMax:]), "[")))
		default:
			words = append(words, fmt.Sprintf("%s=%v", step.Key, step.List))
		}
	}
	return strings.Join(words, " ")
}

func balances(all Balances) string {
	var words []string
	for account, balance := range all.Of {
		words = append(words, fmt.Sprintf("%s:%d", account, balance))
	}
	sort.Strings(words)
	return few(words)
}

func listChanges(all []Change) string {
	var words []string
	for _, change := range all {
		words = append(words, fmt.Sprintf("%s=%s", change.Key, change.Value))
	}
	return few(words)
}

// Letter names an operation of an anomaly by its place in Anomaly.Ops: A, B, C and so on.
func Letter(i int) string {
	letter := string(rune('A' + i%26))
	if i >= 26 {
		letter += fmt.Sprint(i / 26)
	}
	return letter
}
