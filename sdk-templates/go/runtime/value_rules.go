// Value rules, checked by protovalidate before a message leaves the program. Generated code brings
// the library, so only programs with `with = ["validate"]` link it. encode checks each message, and
// qwerqtest each payload.

package qwerq

import (
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// rulesListedMax matches the broker's limit on reported violations.
const rulesListedMax = 20

// Only init functions write these, so they need no lock.
var (
	ruleChecks = map[protoreflect.MessageDescriptor]func(proto.Message) ([]BrokenRule, error){}
	// By queue. Several outputs may have a type for one queue.
	ruledTypes = map[string][]protoreflect.MessageType{}
)

// CheckValueRules registers a validator for messages of type M, so that the client refuses to send
// those that violate a value rule. Generated code calls it from an init function.
func CheckValueRules[M proto.Message](contract *Contract, brokenRules func(proto.Message) ([]BrokenRule, error)) {
	var message M
	of := message.ProtoReflect().Type()
	ruleChecks[of.Descriptor()] = brokenRules
	ruledTypes[contract.Queue] = append(ruledTypes[contract.Queue], of)
}

// CheckPayload returns [ErrSchemaViolation] if the queue has types registered by [CheckValueRules]
// and the payload is valid for none of them. It is used by package qwerqtest.
func CheckPayload(queue string, payload []byte) (refusal error) {
	for _, of := range ruledTypes[queue] {
		message := of.New().Interface()
		if err := proto.Unmarshal(payload, message); err != nil {
			refusal = Fail(ErrSchemaViolation, fmt.Sprintf("the payload is not a %s: %v", of.Descriptor().FullName(), err))
		} else if refusal = checkRules(message); refusal == nil {
			break
		}
	}
	return refusal
}

// checkRules validates a message. Its error has the same details as the broker's would.
func checkRules(message proto.Message) error {
	if len(ruleChecks) == 0 {
		return nil
	}
	descriptor := message.ProtoReflect().Descriptor()
	brokenRules, ok := ruleChecks[descriptor]
	if !ok {
		return nil
	}
	name := string(descriptor.FullName())
	broken, err := brokenRules(message)
	if err == nil && len(broken) == 0 {
		return nil
	}
	refusal := &Error{Code: ErrSchemaViolation, Name: ErrSchemaViolation.String(), cause: err}
	if err != nil {
		refusal.Message = fmt.Sprintf("the value rules of %s cannot be checked: %v; correct the rule", name, err)
		return refusal
	}
	refusal.Details = map[string]string{"violation": "rule", "type": name}
	var said []string
	for at, rule := range broken[:min(len(broken), rulesListedMax)] {
		suffix := ""
		if at > 0 {
			suffix = "." + strconv.Itoa(at+1)
		}
		refusal.Details["path"+suffix], refusal.Details["rule"+suffix], refusal.Details["rule_message"+suffix] = rule.Field, rule.Rule, rule.Message
		said = append(said, strings.TrimPrefix(fmt.Sprintf("%s: %s [%s]", rule.Field, rule.Message, rule.Rule), ": "))
	}
	refusal.Message = fmt.Sprintf("the %s breaks its value rules: %s", name, strings.Join(said, "; "))
	return refusal
}
