// Made from the crate qwerq-proto by `cargo xtask bless`.
//
// The features of HELLO, and the options that need them, newest feature first. See features.go.

package qwerq

const featureFlowControl = "flow-control"
const featureStatus = "status"
const featureValues = "values"
const featureGroups = "groups"
const featureDeadLetterQueue = "dead-letter-queue"
const featureV011 = "0.1.1"
const featureV012 = "0.1.2"
const featureV013 = "0.1.3"
const featureV014 = "0.1.4"
const featureV015 = "0.1.5"
const featureV017 = "0.1.7"

var queueOptionFeatures = []optionFeature{
	{fieldPath{37}, need{featureV014, "redrives for one group"}, []string{"stream"}},
	{fieldPath{38}, need{featureV014, "dead-lettering incompatible messages"}, []string{"deliver"}},
	{fieldPath{31}, need{featureV011, "keeping unmatched messages"}, []string{"drop"}},
	{fieldPath{32}, need{featureV011, "records of finished messages"}, []string{"0"}},
	{fieldPath{33}, need{featureV011, "records of finished messages"}, []string{}},
	{fieldPath{34}, need{featureV011, "finding messages by a field"}, []string{"", "none"}},
	{fieldPath{35}, need{featureV011, "a burst"}, []string{"0"}},
	{fieldPath{36}, need{featureV011, "a burst"}, []string{"0"}},
	{fieldPath{30}, need{featureDeadLetterQueue, "a named dead letter queue"}, []string{"", "none"}},
	{fieldPath{29}, need{featureGroups, "declared groups"}, []string{"auto"}},
	{fieldPath{28}, need{featureValues, "value rules"}, []string{"off"}},
	{fieldPath{22}, need{featureFlowControl, "lanes and limits of deliveries"}, []string{}},
	{fieldPath{23}, need{featureFlowControl, "lanes and limits of deliveries"}, []string{}},
	{fieldPath{24}, need{featureFlowControl, "lanes and limits of deliveries"}, []string{}},
	{fieldPath{25}, need{featureFlowControl, "lanes and limits of deliveries"}, []string{}},
	{fieldPath{26}, need{featureFlowControl, "lanes and limits of deliveries"}, []string{}},
	{fieldPath{27}, need{featureFlowControl, "lanes and limits of deliveries"}, []string{}},
}

var publishOptionFeatures = []optionFeature{
	{fieldPath{15, 4}, need{featureV012, "a set that requires success"}, []string{"0"}},
	{fieldPath{17}, need{featureV012, "a contract per message"}, []string{""}},
	{fieldPath{13}, need{featureV011, "a maximum delay"}, []string{}},
	{fieldPath{14}, need{featureV011, "unique keys"}, []string{""}},
	{fieldPath{15}, need{featureV011, "parts"}, []string{}},
	{fieldPath{16}, need{featureV011, "parts"}, []string{}},
	{fieldPath{9}, need{featureFlowControl, "lanes"}, []string{""}},
	{fieldPath{10}, need{featureFlowControl, "priorities"}, []string{"4"}},
	{fieldPath{11}, need{featureFlowControl, "delay keys"}, []string{""}},
}
