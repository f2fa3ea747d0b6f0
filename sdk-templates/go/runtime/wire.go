// Made from the crate qwerq-proto by `cargo xtask bless`.
//
// The protocol messages, mirroring proto/proto/qwerq/v1/wire.proto. They are plain structs rather than protobuf messages,
// so that two copies of this package in one program do not conflict in the protobuf registry. `codec.go` reads the tags,
// and docs/reference/protocol.md documents the fields.

package qwerq

type wireHello struct {
	MinProtocol    uint32   `wire:"1,min_protocol"`
	MaxProtocol    uint32   `wire:"2,max_protocol"`
	ClientName     string   `wire:"3,client_name"`
	ClientVersion  string   `wire:"4,client_version"`
	Token          string   `wire:"5,token"`
	Features       []string `wire:"6,features"`
	ClientLanguage string   `wire:"7,client_language"`
	Application    string   `wire:"8,application"`
}

type wireHelloAck struct {
	Protocol              uint32   `wire:"1,protocol"`
	Features              []string `wire:"2,features"`
	MaxFrameBytes         uint32   `wire:"3,max_frame_bytes"`
	MaxMessageBytes       uint32   `wire:"4,max_message_bytes"`
	PublishWindowRequests uint32   `wire:"5,publish_window_requests"`
	PublishWindowBytes    uint32   `wire:"6,publish_window_bytes"`
	HeartbeatMS           uint32   `wire:"7,heartbeat_ms"`
	Session               string   `wire:"8,session"`
	BrokerVersion         string   `wire:"9,broker_version"`
	Claims                bool     `wire:"10,claims"`
	BrokerID              string   `wire:"11,broker_id"`
}

type wireHeader struct {
	Name  string `wire:"1,name"`
	Value string `wire:"2,value"`
}

type wirePublish struct {
	Queue       string             `wire:"1,queue"`
	Items       []*wirePublishItem `wire:"2,items"`
	Atomic      bool               `wire:"3,atomic"`
	Contract    []byte             `wire:"4,contract"`
	Descriptors []byte             `wire:"5,descriptors"`
}

type wirePublishItem struct {
	Payload        []byte        `wire:"1,payload"`
	Headers        []*wireHeader `wire:"2,headers"`
	OrderingKey    string        `wire:"3,ordering_key"`
	IdempotencyKey string        `wire:"4,idempotency_key"`
	DelayMS        *uint64       `wire:"5,delay_ms"`
	DeliverAtMS    *uint64       `wire:"6,deliver_at_ms"`
	TtlMS          *uint64       `wire:"7,ttl_ms"`
	ID             []byte        `wire:"8,id"`
	Lane           string        `wire:"9,lane"`
	Priority       *uint32       `wire:"10,priority"`
	DelayKey       string        `wire:"11,delay_key"`
	Attachment     []byte        `wire:"12,attachment"`
	MaxDelayMS     *uint64       `wire:"13,max_delay_ms"`
	UniqueKey      string        `wire:"14,unique_key"`
	Parts          *wireParts    `wire:"15,parts"`
	Part           *wirePart     `wire:"16,part"`
	Contract       []byte        `wire:"17,contract"`
	WasStored      bool          `wire:"18,was_stored"`
}

type wireParts struct {
	Count          uint32 `wire:"1,count"`
	Group          string `wire:"2,group"`
	Ended          []byte `wire:"3,ended"`
	RequireSuccess bool   `wire:"4,require_success"`
}

type wirePart struct {
	Queue    string `wire:"1,queue"`
	DelayKey string `wire:"2,delay_key"`
	Index    uint32 `wire:"3,index"`
	ID       []byte `wire:"4,id"`
}

type wirePublishAck struct {
	Results         []*wirePublishResult `wire:"1,results"`
	Durability      int32                `wire:"2,durability"`
	ContractUnknown bool                 `wire:"3,contract_unknown"`
}

type wirePublishResult struct {
	ID            []byte     `wire:"1,id"`
	Seq           *uint64    `wire:"2,seq"`
	SchemaVersion uint32     `wire:"3,schema_version"`
	Duplicate     bool       `wire:"4,duplicate"`
	Error         *wireError `wire:"5,error"`
	DeadLettered  bool       `wire:"6,dead_lettered"`
	Replaced      bool       `wire:"7,replaced"`
	Late          bool       `wire:"8,late"`
	Resent        bool       `wire:"9,resent"`
}

type wireError struct {
	Code           uint32            `wire:"1,code"`
	Name           string            `wire:"2,name"`
	Message        string            `wire:"3,message"`
	Details        map[string]string `wire:"4,details"`
	RetryAfterMS   uint64            `wire:"5,retry_after_ms"`
	Subscription   *uint32           `wire:"6,subscription"`
	CallNotStarted bool              `wire:"7,call_not_started"`
}

type wireStartAt struct {
	Beginning *bool   `wire:"1,beginning"`
	End       *bool   `wire:"2,end"`
	Offset    *uint64 `wire:"3,offset"`
	TimeMS    *uint64 `wire:"4,time_ms"`
}

type wireConsume struct {
	Subscription        uint32       `wire:"1,subscription"`
	Queue               string       `wire:"2,queue"`
	Group               string       `wire:"3,group"`
	Prefetch            uint32       `wire:"4,prefetch"`
	PrefetchBytes       uint64       `wire:"5,prefetch_bytes"`
	Concurrency         uint32       `wire:"6,concurrency"`
	VisibilityTimeoutMS uint64       `wire:"7,visibility_timeout_ms"`
	StartAt             *wireStartAt `wire:"8,start_at"`
	Role                int32        `wire:"9,role"`
	Contract            []byte       `wire:"10,contract"`
	Reads               *wireReads   `wire:"11,reads"`
	Adaptive            bool         `wire:"12,adaptive"`
	Filter              string       `wire:"13,filter"`
	FollowsControls     bool         `wire:"14,follows_controls"`
	ReturnsResults      bool         `wire:"15,returns_results"`
	SharedLimitID       uint32       `wire:"16,shared_limit_id"`
	SharedLimit         uint32       `wire:"17,shared_limit"`
	Claims              bool         `wire:"18,claims"`
	Weight              uint32       `wire:"19,weight"`
	Resumes             bool         `wire:"20,resumes"`
	BatchSize           uint32       `wire:"21,batch_size"`
	KeyRuns             bool         `wire:"22,key_runs"`
	Descriptors         []byte       `wire:"26,descriptors"`
	LimitsHandlers      bool         `wire:"27,limits_handlers"`
	Worker              uint32       `wire:"28,worker"`
}

type wireDescriptors struct {
	Messages   []*wireTypeDescriptor `wire:"1,messages"`
	Enums      []*wireTypeDescriptor `wire:"2,enums"`
	ReplyType  string                `wire:"3,reply_type"`
	HasSecrets bool                  `wire:"4,has_secrets"`
}

type wireTypeDescriptor struct {
	Name     string                 `wire:"1,name"`
	Fields   []*wireFieldDescriptor `wire:"2,fields"`
	MapEntry bool                   `wire:"3,map_entry"`
}

type wireFieldDescriptor struct {
	Name         string  `wire:"1,name"`
	Number       uint32  `wire:"2,number"`
	Kind         uint32  `wire:"3,kind"`
	Label        uint32  `wire:"4,label"`
	TypeName     string  `wire:"5,type_name"`
	OneofName    string  `wire:"6,oneof_name"`
	DefaultValue *string `wire:"7,default_value"`
}

type wireReads struct {
	Fields []string `wire:"1,fields"`
}

type wireConsumeAck struct {
	Subscription        uint32  `wire:"1,subscription"`
	Group               string  `wire:"2,group"`
	GroupExisted        bool    `wire:"3,group_existed"`
	VisibilityTimeoutMS uint64  `wire:"4,visibility_timeout_ms"`
	ContractUnknown     bool    `wire:"5,contract_unknown"`
	OnFailure           string  `wire:"6,on_failure"`
	StartOffset         *uint64 `wire:"7,start_offset"`
	EndOffset           *uint64 `wire:"8,end_offset"`
	Warning             string  `wire:"9,warning"`
}

type wireDeliver struct {
	Subscription uint32           `wire:"1,subscription"`
	Messages     []*wireDelivered `wire:"2,messages"`
	Searched     *wireSearched    `wire:"3,searched"`
	ReportBegun  bool             `wire:"4,report_begun"`
}

type wireDelivered struct {
	LeaseID       []byte        `wire:"1,lease_id"`
	Seq           uint64        `wire:"2,seq"`
	Attempt       uint32        `wire:"3,attempt"`
	Skipped       uint64        `wire:"4,skipped"`
	LeaseMS       uint64        `wire:"5,lease_ms"`
	ID            []byte        `wire:"6,id"`
	PublishedAtMS uint64        `wire:"7,published_at_ms"`
	SchemaVersion uint32        `wire:"8,schema_version"`
	Headers       []*wireHeader `wire:"9,headers"`
	OrderingKey   string        `wire:"10,ordering_key"`
	Lane          string        `wire:"11,lane"`
	Priority      *uint32       `wire:"12,priority"`
	DelayKey      string        `wire:"13,delay_key"`
	Payload       []byte        `wire:"15,payload"`
	LastAttempt   bool          `wire:"16,last_attempt"`
	Warning       string        `wire:"17,warning"`
	Follows       *uint64       `wire:"18,follows"`
	UniqueKey     string        `wire:"19,unique_key"`
	Unreadable    bool          `wire:"20,unreadable"`
}

type wireCredit struct {
	Subscription  uint32 `wire:"1,subscription"`
	Prefetch      uint32 `wire:"2,prefetch"`
	PrefetchBytes uint64 `wire:"3,prefetch_bytes"`
}

type wireSettle struct {
	LeaseIDs            [][]byte `wire:"1,lease_ids"`
	Confirm             bool     `wire:"2,confirm"`
	DelayMS             *uint64  `wire:"3,delay_ms"`
	Reason              string   `wire:"4,reason"`
	VisibilityTimeoutMS uint64   `wire:"5,visibility_timeout_ms"`
	Waiting             bool     `wire:"6,waiting"`
	Snooze              bool     `wire:"7,snooze"`
	Stack               string   `wire:"8,stack"`
	Result              *[]byte  `wire:"9,result"`
	Contract            []byte   `wire:"10,contract"`
	Claim               *uint32  `wire:"11,claim"`
}

type wireRecall struct {
	LeaseIDs [][]byte `wire:"1,lease_ids"`
	Ended    string   `wire:"2,ended"`
	Cancel   bool     `wire:"3,cancel"`
}

type wireSettled struct {
	Settled uint32              `wire:"1,settled"`
	Refused []*wireRefusedLease `wire:"2,refused"`
}

type wireRefusedLease struct {
	Index uint32     `wire:"1,index"`
	Error *wireError `wire:"2,error"`
}

type wireFetch struct {
	Queue               string       `wire:"1,queue"`
	Group               string       `wire:"2,group"`
	Max                 uint32       `wire:"3,max"`
	WaitMS              uint64       `wire:"4,wait_ms"`
	VisibilityTimeoutMS uint64       `wire:"5,visibility_timeout_ms"`
	Detached            bool         `wire:"6,detached"`
	StartAt             *wireStartAt `wire:"7,start_at"`
	Contract            []byte       `wire:"8,contract"`
	Reads               *wireReads   `wire:"9,reads"`
	Descriptors         []byte       `wire:"10,descriptors"`
	Claims              bool         `wire:"11,claims"`
}

type wireFetched struct {
	Messages []*wireDelivered `wire:"1,messages"`
	NextSeq  *uint64          `wire:"2,next_seq"`
	Searched *wireSearched    `wire:"3,searched"`
	Skipped  uint64           `wire:"4,skipped"`
}

type wireSearched struct {
	Read        uint64 `wire:"1,read"`
	Unevaluated uint64 `wire:"2,unevaluated"`
	Reason      string `wire:"3,reason"`
	Left        uint64 `wire:"4,left"`
}

type wireUnsubscribe struct {
	Subscription uint32 `wire:"1,subscription"`
	KeepLeases   bool   `wire:"2,keep_leases"`
}

type wireSubscriptionEnded struct {
	Subscription uint32     `wire:"1,subscription"`
	Reason       *wireError `wire:"2,reason"`
}

type wireHeartbeat struct {
}

type wireDone struct {
	Dropped  *uint64  `wire:"1,dropped"`
	Removed  *uint64  `wire:"2,removed"`
	Repeated *uint64  `wire:"3,repeated"`
	Warnings []string `wire:"4,warnings"`
}

type wireGoAway struct {
	Reason string `wire:"1,reason"`
	Leader string `wire:"2,leader"`
}

type wireCall struct {
	Queue         string        `wire:"1,queue"`
	Payload       []byte        `wire:"2,payload"`
	Headers       []*wireHeader `wire:"3,headers"`
	TimeoutMS     uint64        `wire:"4,timeout_ms"`
	Contract      []byte        `wire:"5,contract"`
	CallID        []byte        `wire:"6,call_id"`
	Subscription  uint32        `wire:"7,subscription"`
	SchemaVersion uint32        `wire:"8,schema_version"`
	Warning       string        `wire:"9,warning"`
	CanResend     bool          `wire:"10,can_resend"`
	ParentCallID  []byte        `wire:"11,parent_call_id"`
}

type wireCallResponse struct {
	CallID        []byte        `wire:"1,call_id"`
	Payload       []byte        `wire:"2,payload"`
	Headers       []*wireHeader `wire:"3,headers"`
	Error         *wireError    `wire:"4,error"`
	SchemaVersion uint32        `wire:"5,schema_version"`
	NotStarted    bool          `wire:"6,not_started"`
	Warning       string        `wire:"7,warning"`
}

type wireCancel struct {
	RequestID uint32 `wire:"1,request_id"`
}

type wireSchemaRegister struct {
	Queue            string            `wire:"1,queue"`
	DescriptorSet    []byte            `wire:"2,descriptor_set"`
	MessageType      string            `wire:"3,message_type"`
	ReplyType        string            `wire:"4,reply_type"`
	Sources          []*wireSourceFile `wire:"5,sources"`
	Force            bool              `wire:"6,force"`
	DryRun           bool              `wire:"7,dry_run"`
	CompatibilityFor string            `wire:"8,compatibility_for"`
	Rules            string            `wire:"9,rules"`
	ResultType       string            `wire:"10,result_type"`
}

type wireSourceFile struct {
	Path string `wire:"1,path"`
	Text string `wire:"2,text"`
}

type wireSchemaGet struct {
	Queue        string `wire:"1,queue"`
	Version      uint32 `wire:"2,version"`
	Fingerprint  []byte `wire:"3,fingerprint"`
	DigestsOnly  bool   `wire:"4,digests_only"`
	OmitsSources bool   `wire:"5,omits_sources"`
	FileDigest   []byte `wire:"6,file_digest"`
}

type wireSchemaResponse struct {
	Version          *wireSchemaVersion   `wire:"1,version"`
	DescriptorSet    []byte               `wire:"2,descriptor_set"`
	Sources          []*wireSourceFile    `wire:"3,sources"`
	Existed          bool                 `wire:"4,existed"`
	Findings         []*wireSchemaFinding `wire:"5,findings"`
	Compatibility    string               `wire:"6,compatibility"`
	Refused          bool                 `wire:"7,refused"`
	Trusted          []string             `wire:"8,trusted"`
	UntrustedBecause string               `wire:"9,untrusted_because"`
	ValueRules       uint32               `wire:"10,value_rules"`
	Rules            string               `wire:"11,rules"`
	RuleWarnings     []string             `wire:"12,rule_warnings"`
	Notes            []string             `wire:"13,notes"`
	SchemaMode       string               `wire:"14,schema_mode"`
	Harms            []*wireHarm          `wire:"15,harms"`
	RemovedFields    []*wireRemovedField  `wire:"16,removed_fields"`
	FileDigests      [][]byte             `wire:"17,file_digests"`
	SourceDigests    []*wireSourceDigest  `wire:"18,source_digests"`
	File             []byte               `wire:"19,file"`
}

type wireSourceDigest struct {
	Path   string `wire:"1,path"`
	Digest []byte `wire:"2,digest"`
}

type wireRemovedField struct {
	Message  string `wire:"1,message"`
	Name     string `wire:"2,name"`
	JsonName string `wire:"3,json_name"`
	Oneof    string `wire:"4,oneof"`
}

type wireSchemaFinding struct {
	Rule             string               `wire:"1,rule"`
	Path             string               `wire:"2,path"`
	Before           string               `wire:"3,before"`
	After            string               `wire:"4,after"`
	OldPlace         string               `wire:"5,old_place"`
	NewPlace         string               `wire:"6,new_place"`
	BreaksNewReaders bool                 `wire:"7,breaks_new_readers"`
	BreaksOldReaders bool                 `wire:"8,breaks_old_readers"`
	What             string               `wire:"9,what"`
	Instead          string               `wire:"10,instead"`
	Version          uint32               `wire:"11,version"`
	Clients          []*wireFindingClient `wire:"12,clients"`
	FurtherClients   uint32               `wire:"13,further_clients"`
}

type wireFindingClient struct {
	Client        string   `wire:"1,client"`
	ClientVersion string   `wire:"2,client_version"`
	Role          string   `wire:"3,role"`
	Group         string   `wire:"4,group"`
	Breaks        bool     `wire:"5,breaks"`
	Reads         string   `wire:"6,reads"`
	Connected     bool     `wire:"7,connected"`
	UnseenMS      uint64   `wire:"8,unseen_ms"`
	Tokens        []string `wire:"9,tokens"`
}

type wireSchemaSelect struct {
	Queue            string `wire:"1,queue"`
	Version          uint32 `wire:"2,version"`
	Force            bool   `wire:"3,force"`
	CompatibilityFor string `wire:"4,compatibility_for"`
}

type wireSchemaClients struct {
	Clients        []*wireSchemaClient `wire:"1,clients"`
	ForgotClients  bool                `wire:"2,forgot_clients"`
	Copies         []string            `wire:"3,copies"`
	UnlistedCopies uint64              `wire:"4,unlisted_copies"`
}

type wireSchemaClient struct {
	Client        string     `wire:"1,client"`
	Role          string     `wire:"2,role"`
	Group         string     `wire:"3,group"`
	Version       uint32     `wire:"4,version"`
	Contract      []byte     `wire:"5,contract"`
	Connected     bool       `wire:"6,connected"`
	LastSeenMS    uint64     `wire:"7,last_seen_ms"`
	ClientVersion string     `wire:"8,client_version"`
	Reads         *wireReads `wire:"9,reads"`
	Stopped       bool       `wire:"10,stopped"`
	Tokens        []string   `wire:"11,tokens"`
}

type wireClientList struct {
	Queue string `wire:"1,queue"`
	From  string `wire:"2,from"`
}

type wireClientListResponse struct {
	Uses []*wireClientUse `wire:"1,uses"`
	Next string           `wire:"2,next"`
}

type wireClientUse struct {
	Queue         string            `wire:"1,queue"`
	ActiveVersion uint32            `wire:"2,active_version"`
	Client        *wireSchemaClient `wire:"3,client"`
	Token         string            `wire:"4,token"`
	Application   string            `wire:"5,application"`
}

type wireSchemaVersion struct {
	Queue          string `wire:"1,queue"`
	Version        uint32 `wire:"2,version"`
	MessageType    string `wire:"3,message_type"`
	ReplyType      string `wire:"4,reply_type"`
	Fingerprint    []byte `wire:"5,fingerprint"`
	RegisteredAtMS uint64 `wire:"6,registered_at_ms"`
	RegisteredBy   string `wire:"7,registered_by"`
	Active         bool   `wire:"8,active"`
	Retired        bool   `wire:"9,retired"`
	ResultType     string `wire:"10,result_type"`
	Router         string `wire:"11,router"`
	Owner          string `wire:"12,owner"`
	Token          string `wire:"13,token"`
	RpcRemoved     bool   `wire:"14,rpc_removed"`
}

type wireSchemaList struct {
	AllVersions bool   `wire:"1,all_versions"`
	Queue       string `wire:"2,queue"`
}

type wireSchemaListResponse struct {
	Versions []*wireSchemaVersion `wire:"1,versions"`
}

type wireSchemaCounts struct {
	Versions   []*wireSchemaCount `wire:"1,versions"`
	Incomplete bool               `wire:"2,incomplete"`
}

type wireSchemaCount struct {
	Version uint32 `wire:"1,version"`
	Waiting uint64 `wire:"2,waiting"`
	Delayed uint64 `wire:"3,delayed"`
	Dead    uint64 `wire:"4,dead"`
}

type wireSchemaChanged struct {
	Version *wireSchemaVersion `wire:"1,version"`
}

type wireQueueOptions struct {
	Mode                *string `wire:"1,mode"`
	VisibilityTimeoutMS *uint64 `wire:"2,visibility_timeout_ms"`
	MaxDeliveries       *uint32 `wire:"3,max_deliveries"`
	OnFailure           *string `wire:"4,on_failure"`
	RetryBackoffFirstMS *uint64 `wire:"5,retry_backoff_first_ms"`
	RetryBackoffMaxMS   *uint64 `wire:"6,retry_backoff_max_ms"`
	SchemaMode          *string `wire:"7,schema_mode"`
	OnInvalid           *string `wire:"8,on_invalid"`
	Compatibility       *string `wire:"9,compatibility"`
	MaxMessages         *uint64 `wire:"10,max_messages"`
	MaxBytes            *uint64 `wire:"11,max_bytes"`
	MaxAgeMS            *uint64 `wire:"12,max_age_ms"`
	OnFull              *string `wire:"13,on_full"`
	DedupWindowMS       *uint64 `wire:"14,dedup_window_ms"`
	DedupMaxKeys        *uint64 `wire:"15,dedup_max_keys"`
	MessageTtlMS        *uint64 `wire:"16,message_ttl_ms"`
	OnExpiry            *string `wire:"17,on_expiry"`
	DelayMS             *uint64 `wire:"18,delay_ms"`
	MaxMessageBytes     *uint64 `wire:"19,max_message_bytes"`
	GroupExpiryMS       *uint64 `wire:"20,group_expiry_ms"`
	MaxUnsettled        *uint64 `wire:"21,max_unsettled"`
	LaneBy              *string `wire:"22,lane_by"`
	LaneMaxMessages     *uint64 `wire:"23,lane_max_messages"`
	MaxInFlight         *uint64 `wire:"24,max_in_flight"`
	Rate                *string `wire:"25,rate"`
	LaneMaxInFlight     *uint64 `wire:"26,lane_max_in_flight"`
	LaneRate            *string `wire:"27,lane_rate"`
	Rules               *string `wire:"28,rules"`
	Groups              *string `wire:"29,groups"`
	DeadLetterQueue     *string `wire:"30,dead_letter_queue"`
	OnUnmatched         *string `wire:"31,on_unmatched"`
	KeepFinishedMS      *uint64 `wire:"32,keep_finished_ms"`
	KeepFinishedBytes   *uint64 `wire:"33,keep_finished_bytes"`
	FindBy              *string `wire:"34,find_by"`
	Burst               *uint32 `wire:"35,burst"`
	LaneBurst           *uint32 `wire:"36,lane_burst"`
	OnIncompatible      *string `wire:"38,on_incompatible"`
	UniqueUntil         *string `wire:"39,unique_until"`
}

type wireQueueCreate struct {
	Name    string            `wire:"1,name"`
	Options *wireQueueOptions `wire:"2,options"`
	SetsUp  bool              `wire:"3,sets_up"`
}

type wireQueueCopy struct {
	Name       string `wire:"1,name"`
	Origin     string `wire:"2,origin"`
	WithGroups bool   `wire:"3,with_groups"`
}

type wireQueueUpdate struct {
	Name          string            `wire:"1,name"`
	Options       *wireQueueOptions `wire:"2,options"`
	Labels        []*wireHeader     `wire:"3,labels"`
	RemovedLabels []string          `wire:"4,removed_labels"`
	ChangesMode   bool              `wire:"5,changes_mode"`
	RefusesHarm   bool              `wire:"6,refuses_harm"`
}

type wireQueueName struct {
	Name string `wire:"1,name"`
}

type wireQueueList struct {
	Search    string `wire:"1,search"`
	After     string `wire:"2,after"`
	Limit     uint32 `wire:"3,limit"`
	Mode      string `wire:"4,mode"`
	WithSetup bool   `wire:"5,with_setup"`
}

type wireQueueListResponse struct {
	Queues       []*wireQueueInfo         `wire:"1,queues"`
	Next         string                   `wire:"2,next"`
	Controls     []*wireControls          `wire:"3,controls"`
	Labels       []*wireQueueLabels       `wire:"4,labels"`
	Defaults     *wireQueueOptions        `wire:"5,defaults"`
	Declarations []*wireQueueDeclarations `wire:"6,declarations"`
}

type wireQueueLabels struct {
	Queue  string        `wire:"1,queue"`
	Labels []*wireHeader `wire:"2,labels"`
}

type wireQueueInfo struct {
	Name             string             `wire:"1,name"`
	Options          *wireQueueOptions  `wire:"2,options"`
	Depth            uint64             `wire:"3,depth"`
	Bytes            uint64             `wire:"4,bytes"`
	Ready            uint64             `wire:"5,ready"`
	Delayed          uint64             `wire:"6,delayed"`
	BackingOff       uint64             `wire:"7,backing_off"`
	InFlight         uint64             `wire:"8,in_flight"`
	NextSeq          uint64             `wire:"9,next_seq"`
	FirstSeq         uint64             `wire:"10,first_seq"`
	Groups           []*wireGroupInfo   `wire:"11,groups"`
	Contract         *wireSchemaVersion `wire:"12,contract"`
	CreatedAtMS      uint64             `wire:"13,created_at_ms"`
	OldestWaitMS     *uint64            `wire:"14,oldest_wait_ms"`
	Unmatched        uint64             `wire:"15,unmatched"`
	UnmatchedDropped uint64             `wire:"16,unmatched_dropped"`
	Records          *wireRecordsInfo   `wire:"17,records"`
	Owner            string             `wire:"18,owner"`
	Origin           string             `wire:"19,origin"`
	NextDelayed      uint64             `wire:"20,next_delayed"`
	IsPlaceholder    bool               `wire:"21,is_placeholder"`
	KeysLastMS       *uint64            `wire:"22,keys_last_ms"`
}

type wireGroupInfo struct {
	Name        string `wire:"1,name"`
	AckFloor    uint64 `wire:"2,ack_floor"`
	Lag         uint64 `wire:"3,lag"`
	InFlight    uint64 `wire:"4,in_flight"`
	BackingOff  uint64 `wire:"5,backing_off"`
	Consumers   uint32 `wire:"6,consumers"`
	BlockedKeys uint64 `wire:"7,blocked_keys"`
	Owner       string `wire:"8,owner"`
}

type wireQueuePurge struct {
	Name       string  `wire:"1,name"`
	EndSeq     *uint64 `wire:"2,end_seq"`
	EndDelayed *uint64 `wire:"3,end_delayed"`
}

type wirePurged struct {
	Messages uint64        `wire:"1,messages"`
	NextSeq  *uint64       `wire:"2,next_seq"`
	Searched *wireSearched `wire:"3,searched"`
}

type wireMessagesPurge struct {
	Queue    string           `wire:"1,queue"`
	Lane     *string          `wire:"2,lane"`
	Filter   string           `wire:"3,filter"`
	DryRun   bool             `wire:"4,dry_run"`
	Cursor   *wirePurgeCursor `wire:"5,cursor"`
	Finished bool             `wire:"6,finished"`
}

type wirePurgeCursor struct {
	BeganMS     uint64  `wire:"1,began_ms"`
	EndSeq      uint64  `wire:"2,end_seq"`
	EndDelayed  uint64  `wire:"3,end_delayed"`
	AfterDue    uint64  `wire:"4,after_due"`
	AfterNumber uint64  `wire:"5,after_number"`
	UntilSeq    *uint64 `wire:"6,until_seq"`
	FromSeq     uint64  `wire:"7,from_seq"`
}

type wireMessagesPurged struct {
	Messages uint64           `wire:"1,messages"`
	Next     *wirePurgeCursor `wire:"2,next"`
	Searched *wireSearched    `wire:"3,searched"`
}

type wireGroupRequest struct {
	Queue   string       `wire:"1,queue"`
	Group   string       `wire:"2,group"`
	StartAt *wireStartAt `wire:"3,start_at"`
}

type wireControl struct {
	Queue       string             `wire:"1,queue"`
	Group       string             `wire:"2,group"`
	Lane        *string            `wire:"3,lane"`
	Pause       *wirePauseFor      `wire:"4,pause"`
	Resume      *bool              `wire:"5,resume"`
	Update      *wireOptionChanges `wire:"6,update"`
	CreateAt    *wireStartAt       `wire:"7,create_at"`
	Others      []*wireGroupUpdate `wire:"8,others"`
	Owner       *wireOwnerChange   `wire:"9,owner"`
	Declare     *wireDeclaration   `wire:"10,declare"`
	RefusesHarm bool               `wire:"11,refuses_harm"`
}

type wireOwnerChange struct {
	From string `wire:"1,from"`
	To   string `wire:"2,to"`
}

type wireDeclaration struct {
	Slot         string   `wire:"1,slot"`
	Content      []byte   `wire:"2,content"`
	RpcRemoved   bool     `wire:"3,rpc_removed"`
	UndoneGroups []string `wire:"4,undone_groups"`
}

type wireQueueDeclarations struct {
	Queue        string             `wire:"1,queue"`
	Declarations []*wireDeclaration `wire:"2,declarations"`
}

type wireGroupUpdate struct {
	Group    string             `wire:"1,group"`
	Update   *wireOptionChanges `wire:"2,update"`
	CreateAt *wireStartAt       `wire:"3,create_at"`
}

type wireChangePreview struct {
	Queue   string             `wire:"1,queue"`
	Groups  []*wireGroupUpdate `wire:"2,groups"`
	Options *wireQueueOptions  `wire:"3,options"`
}

type wireChangeEffect struct {
	Losses       []*wireGroupLoss `wire:"1,losses"`
	Unmatched    uint64           `wire:"2,unmatched"`
	Removed      uint64           `wire:"3,removed"`
	Notes        []string         `wire:"4,notes"`
	FillPercent  uint64           `wire:"6,fill_percent"`
	SlowestGroup string           `wire:"7,slowest_group"`
	Harms        []*wireHarm      `wire:"8,harms"`
}

type wireGroupLoss struct {
	Group    string `wire:"1,group"`
	Filtered uint64 `wire:"2,filtered"`
	Removed  uint64 `wire:"3,removed"`
}

type wireHarm struct {
	Rule           string                `wire:"1,rule"`
	Path           string                `wire:"2,path"`
	What           string                `wire:"3,what"`
	Instead        string                `wire:"4,instead"`
	Source         string                `wire:"5,source"`
	Clients        []*wireClientUse      `wire:"6,clients"`
	FurtherClients uint64                `wire:"7,further_clients"`
	Messages       []*wireHarmedMessages `wire:"8,messages"`
	Schedules      []string              `wire:"9,schedules"`
}

type wireHarmedMessages struct {
	Queue string           `wire:"1,queue"`
	Count *wireSchemaCount `wire:"2,count"`
}

type wireDefine struct {
	Queues      []*wireQueueEdit     `wire:"1,queues"`
	Files       []*wireContractFiles `wire:"2,files"`
	DryRun      bool                 `wire:"3,dry_run"`
	IsRehearsal bool                 `wire:"4,is_rehearsal"`
}

type wireQueueEdit struct {
	Queue            string              `wire:"1,queue"`
	Creates          bool                `wire:"2,creates"`
	Options          *wireQueueOptions   `wire:"3,options"`
	Labels           []*wireHeader       `wire:"4,labels"`
	RemovedLabels    []string            `wire:"5,removed_labels"`
	Owner            *wireOwnerChange    `wire:"6,owner"`
	Contract         *wireContractEdit   `wire:"7,contract"`
	Groups           []*wireGroupEdit    `wire:"8,groups"`
	Schedules        []*wireScheduleEdit `wire:"9,schedules"`
	RemovedSchedules []string            `wire:"10,removed_schedules"`
	Digest           []byte              `wire:"11,digest"`
	Force            bool                `wire:"12,force"`
	IsPlaceholder    bool                `wire:"13,is_placeholder"`
}

type wireContractFiles struct {
	DescriptorSet []byte            `wire:"1,descriptor_set"`
	Sources       []*wireSourceFile `wire:"2,sources"`
}

type wireContractEdit struct {
	Files          uint32        `wire:"1,files"`
	MessageType    string        `wire:"2,message_type"`
	ReplyType      string        `wire:"3,reply_type"`
	ResultType     string        `wire:"4,result_type"`
	RequiredFields []*wireHeader `wire:"5,required_fields"`
}

type wireGroupEdit struct {
	Group    string             `wire:"1,group"`
	Update   *wireOptionChanges `wire:"2,update"`
	CreateAt *wireStartAt       `wire:"3,create_at"`
	Owner    *wireOwnerChange   `wire:"4,owner"`
	Pauses   bool               `wire:"5,pauses"`
}

type wireScheduleEdit struct {
	Set        *wireScheduleSet `wire:"1,set"`
	Creates    bool             `wire:"2,creates"`
	RemovesTtl bool             `wire:"3,removes_ttl"`
}

type wireDefined struct {
	Verdicts []*wireQueueVerdict `wire:"1,verdicts"`
	Refused  bool                `wire:"2,refused"`
}

type wireQueueVerdict struct {
	Mistakes []*wireMistake       `wire:"1,mistakes"`
	Harms    []*wireHarm          `wire:"2,harms"`
	Findings []*wireSchemaFinding `wire:"3,findings"`
	Notes    []*wireNote          `wire:"4,notes"`
	Warnings []string             `wire:"5,warnings"`
	Digest   []byte               `wire:"6,digest"`
}

type wireMistake struct {
	Part        int32  `wire:"1,part"`
	Name        string `wire:"2,name"`
	Key         string `wire:"3,key"`
	Code        uint32 `wire:"4,code"`
	What        string `wire:"5,what"`
	Help        string `wire:"6,help"`
	CanBeForced bool   `wire:"7,can_be_forced"`
}

type wireNote struct {
	Part int32  `wire:"1,part"`
	Name string `wire:"2,name"`
	Text string `wire:"3,text"`
}

type wirePauseFor struct {
	ForMS *uint64 `wire:"1,for_ms"`
}

type wireOptionChanges struct {
	Set     *wireQueueOptions `wire:"1,set"`
	Inherit []string          `wire:"2,inherit"`
	Filter  *string           `wire:"3,filter"`
}

type wireControlled struct {
	Pause *wirePause `wire:"1,pause"`
	Notes []string   `wire:"2,notes"`
}

type wirePause struct {
	Group   string  `wire:"1,group"`
	UntilMS *uint64 `wire:"2,until_ms"`
}

type wireControls struct {
	Queue  string               `wire:"1,queue"`
	Pause  *wirePause           `wire:"2,pause"`
	Groups []*wireGroupControls `wire:"3,groups"`
	Calls  *wireCallStats       `wire:"4,calls"`
}

type wireCallStats struct {
	Responders uint64           `wire:"1,responders"`
	Outcomes   []*wireCallCount `wire:"2,outcomes"`
	P50MS      *uint64          `wire:"3,p50_ms"`
	P99MS      *uint64          `wire:"4,p99_ms"`
	MaxMS      *uint64          `wire:"5,max_ms"`
}

type wireCallCount struct {
	Outcome string `wire:"1,outcome"`
	Count   uint64 `wire:"2,count"`
}

type wireGroupControls struct {
	Name        string            `wire:"1,name"`
	Pause       *wirePause        `wire:"2,pause"`
	Options     *wireQueueOptions `wire:"3,options"`
	Filter      string            `wire:"4,filter"`
	Filtered    uint64            `wire:"5,filtered"`
	Unevaluated uint64            `wire:"6,unevaluated"`
	FilterError string            `wire:"7,filter_error"`
}

type wireLaneList struct {
	Queue string `wire:"1,queue"`
	Group string `wire:"2,group"`
	Limit uint32 `wire:"3,limit"`
}

type wireLanes struct {
	Lanes []*wireLane `wire:"1,lanes"`
	Total uint64      `wire:"2,total"`
	Group string      `wire:"3,group"`
	Notes []string    `wire:"4,notes"`
}

type wireLane struct {
	Name        string            `wire:"1,name"`
	Waiting     uint64            `wire:"2,waiting"`
	InFlight    uint64            `wire:"3,in_flight"`
	OldestAgeMS *uint64           `wire:"4,oldest_age_ms"`
	Options     *wireQueueOptions `wire:"5,options"`
	OwnOptions  []string          `wire:"6,own_options"`
	Pauses      []*wirePause      `wire:"7,pauses"`
}

type wireCommitOffset struct {
	Queue  string `wire:"1,queue"`
	Group  string `wire:"2,group"`
	Offset uint64 `wire:"3,offset"`
}

type wirePeek struct {
	Queue      string       `wire:"1,queue"`
	FromSeq    uint64       `wire:"2,from_seq"`
	Max        uint32       `wire:"3,max"`
	StartAt    *wireStartAt `wire:"4,start_at"`
	Filter     string       `wire:"5,filter"`
	WithCopies bool         `wire:"6,with_copies"`
}

type wirePeekDelayed struct {
	Queue    string `wire:"1,queue"`
	After    string `wire:"2,after"`
	Max      uint32 `wire:"3,max"`
	DelayKey string `wire:"4,delay_key"`
}

type wireDump struct {
	Queue string `wire:"1,queue"`
	After string `wire:"2,after"`
	Group string `wire:"3,group"`
}

type wireStoredPage struct {
	Messages []*wireStoredMessage `wire:"1,messages"`
	Next     string               `wire:"2,next"`
	Later    uint64               `wire:"3,later"`
}

type wireStoredMessage struct {
	Message       *wireDelivered `wire:"1,message"`
	DueAtMS       *uint64        `wire:"2,due_at_ms"`
	ExpiresAtMS   *uint64        `wire:"3,expires_at_ms"`
	Attachment    []byte         `wire:"4,attachment"`
	LatestDueAtMS *uint64        `wire:"5,latest_due_at_ms"`
	Parts         *wireParts     `wire:"6,parts"`
	Part          *wirePart      `wire:"7,part"`
}

type wireCancelDelayed struct {
	Queue    string `wire:"1,queue"`
	DelayKey string `wire:"2,delay_key"`
	ID       []byte `wire:"3,id"`
}

type wireSetRelease struct {
	Queue    string `wire:"1,queue"`
	DelayKey string `wire:"2,delay_key"`
}

type wireDelayedCancelled struct {
	Removed bool `wire:"1,removed"`
}

type wireDeadLetters struct {
	Queue       string  `wire:"1,queue"`
	Group       string  `wire:"2,group"`
	ID          []byte  `wire:"3,id"`
	Reason      string  `wire:"4,reason"`
	SinceMS     *uint64 `wire:"5,since_ms"`
	UntilMS     *uint64 `wire:"6,until_ms"`
	Max         uint32  `wire:"7,max"`
	FromSeq     uint64  `wire:"8,from_seq"`
	Error       *string `wire:"9,error"`
	Filter      string  `wire:"10,filter"`
	Contract    []byte  `wire:"11,contract"`
	Descriptors []byte  `wire:"12,descriptors"`
}

type wireDeadLetterKinds struct {
	Kinds    []*wireDeadLetterKind `wire:"1,kinds"`
	NextSeq  *uint64               `wire:"2,next_seq"`
	Searched *wireSearched         `wire:"3,searched"`
}

type wireDeadLetterKind struct {
	Reason  string `wire:"1,reason"`
	Error   string `wire:"2,error"`
	Example string `wire:"3,example"`
	Count   uint64 `wire:"4,count"`
	FirstMS uint64 `wire:"5,first_ms"`
	LastMS  uint64 `wire:"6,last_ms"`
}

type wireRedrive struct {
	Letters   *wireDeadLetters `wire:"1,letters"`
	To        string           `wire:"2,to"`
	AllGroups bool             `wire:"3,all_groups"`
	Payload   *[]byte          `wire:"4,payload"`
	EndSeq    *uint64          `wire:"5,end_seq"`
}

type wireRedriven struct {
	Redriven uint64        `wire:"1,redriven"`
	Refused  uint64        `wire:"2,refused"`
	Refusal  *wireError    `wire:"3,refusal"`
	NextSeq  *uint64       `wire:"4,next_seq"`
	Searched *wireSearched `wire:"5,searched"`
	EndSeq   *uint64       `wire:"6,end_seq"`
	Warnings []string      `wire:"7,warnings"`
}

type wireScheduleSet struct {
	Queue           string        `wire:"1,queue"`
	Name            string        `wire:"2,name"`
	Cron            *string       `wire:"3,cron"`
	EveryMS         *uint64       `wire:"4,every_ms"`
	Tz              *string       `wire:"5,tz"`
	Missed          *string       `wire:"6,missed"`
	Payload         *[]byte       `wire:"7,payload"`
	Headers         []*wireHeader `wire:"8,headers"`
	ReplacesHeaders bool          `wire:"9,replaces_headers"`
	OrderingKey     *string       `wire:"10,ordering_key"`
	Lane            *string       `wire:"11,lane"`
	Priority        *uint32       `wire:"12,priority"`
	TtlMS           *uint64       `wire:"13,ttl_ms"`
	JitterMS        *uint64       `wire:"14,jitter_ms"`
	FromCode        bool          `wire:"15,from_code"`
	Contract        []byte        `wire:"16,contract"`
	Descriptors     []byte        `wire:"17,descriptors"`
}

type wireScheduleName struct {
	Queue    string `wire:"1,queue"`
	Name     string `wire:"2,name"`
	Contract []byte `wire:"3,contract"`
}

type wireScheduleList struct {
	Queue string `wire:"1,queue"`
	After string `wire:"2,after"`
}

type wireScheduleListResponse struct {
	Schedules []*wireScheduleInfo `wire:"1,schedules"`
	Next      string              `wire:"2,next"`
}

type wireScheduleInfo struct {
	Queue           string              `wire:"1,queue"`
	Name            string              `wire:"2,name"`
	Cron            string              `wire:"3,cron"`
	EveryMS         uint64              `wire:"4,every_ms"`
	Tz              string              `wire:"5,tz"`
	Missed          string              `wire:"6,missed"`
	Message         *wirePublishItem    `wire:"7,message"`
	Paused          bool                `wire:"8,paused"`
	Next            []*wireScheduleTime `wire:"9,next"`
	LastRun         *wireScheduleRun    `wire:"10,last_run"`
	Runs            uint64              `wire:"11,runs"`
	MissedDown      uint64              `wire:"12,missed_down"`
	MissedRefused   uint64              `wire:"13,missed_refused"`
	MissedUnsettled uint64              `wire:"14,missed_unsettled"`
	Dropped         uint64              `wire:"15,dropped"`
	Waiting         uint64              `wire:"16,waiting"`
	Cause           string              `wire:"17,cause"`
	CauseText       string              `wire:"18,cause_text"`
	Warning         string              `wire:"19,warning"`
	JitterMS        uint64              `wire:"20,jitter_ms"`
	FromCode        bool                `wire:"21,from_code"`
	ContractWarning string              `wire:"22,contract_warning"`
}

type wireScheduleTime struct {
	AtMS  uint64 `wire:"1,at_ms"`
	Local string `wire:"2,local"`
}

type wireScheduleRun struct {
	ScheduledFor *wireScheduleTime `wire:"1,scheduled_for"`
	PublishedAt  *wireScheduleTime `wire:"2,published_at"`
	Seq          uint64            `wire:"3,seq"`
}

type wireExplain struct {
	Queue       string  `wire:"1,queue"`
	Group       string  `wire:"2,group"`
	ID          []byte  `wire:"3,id"`
	Seq         *uint64 `wire:"4,seq"`
	OrderingKey string  `wire:"5,ordering_key"`
	UniqueKey   string  `wire:"6,unique_key"`
}

type wireExplained struct {
	Explanations []*wireExplanation `wire:"1,explanations"`
}

type wireExplanation struct {
	Group   string            `wire:"1,group"`
	Cause   string            `wire:"2,cause"`
	Text    string            `wire:"3,text"`
	Details map[string]string `wire:"4,details"`
	Next    *wireRemedy       `wire:"5,next"`
}

type wireMessageList struct {
	Queue string `wire:"1,queue"`
	Group string `wire:"2,group"`
	State string `wire:"3,state"`
	After string `wire:"4,after"`
	Max   uint32 `wire:"5,max"`
}

type wireMessageStates struct {
	States []*wireMessageState `wire:"1,states"`
	Next   string              `wire:"2,next"`
}

type wireMessageState struct {
	Group           string               `wire:"1,group"`
	Seq             uint64               `wire:"2,seq"`
	ID              []byte               `wire:"3,id"`
	OrderingKey     string               `wire:"4,ordering_key"`
	State           string               `wire:"5,state"`
	Attempt         uint32               `wire:"6,attempt"`
	Consumer        string               `wire:"7,consumer"`
	HeldSinceMS     *uint64              `wire:"8,held_since_ms"`
	NextTryMS       *uint64              `wire:"9,next_try_ms"`
	Failures        []*wireFailedAttempt `wire:"10,failures"`
	ConsumerAddress string               `wire:"11,consumer_address"`
	WaitsInClient   bool                 `wire:"12,waits_in_client"`
	Percent         *uint32              `wire:"13,percent"`
	ProgressText    string               `wire:"14,progress_text"`
}

type wireFailedAttempt struct {
	Attempt  uint32 `wire:"1,attempt"`
	AtMS     uint64 `wire:"2,at_ms"`
	Consumer string `wire:"3,consumer"`
	How      string `wire:"4,how"`
	Error    string `wire:"5,error"`
}

type wireMessageName struct {
	Queue   string  `wire:"1,queue"`
	Group   string  `wire:"2,group"`
	Seq     *uint64 `wire:"3,seq"`
	ID      []byte  `wire:"4,id"`
	Reason  string  `wire:"5,reason"`
	FromSeq uint64  `wire:"6,from_seq"`
}

type wireMessageInfo struct {
	Message *wireDelivered      `wire:"1,message"`
	States  []*wireMessageState `wire:"2,states"`
	NextSeq *uint64             `wire:"3,next_seq"`
	Stacks  map[string]string   `wire:"4,stacks"`
}

type wireRetryingMessages struct {
	Queue string `wire:"1,queue"`
	Group string `wire:"2,group"`
}

type wireRetryingKinds struct {
	Kinds   []*wireRetryingKind `wire:"1,kinds"`
	Others  uint64              `wire:"2,others"`
	Unknown uint64              `wire:"3,unknown"`
}

type wireRetryingKind struct {
	How     string `wire:"1,how"`
	Error   string `wire:"2,error"`
	Count   uint64 `wire:"3,count"`
	FirstMS uint64 `wire:"4,first_ms"`
	LastMS  uint64 `wire:"5,last_ms"`
	Example string `wire:"6,example"`
	Group   string `wire:"7,group"`
	Seq     uint64 `wire:"8,seq"`
	Stack   string `wire:"9,stack"`
}

type wireMessagesRetried struct {
	Retried uint64 `wire:"1,retried"`
}

type wireRecordsInfo struct {
	Count      uint64  `wire:"1,count"`
	Bytes      uint64  `wire:"2,bytes"`
	OldestMS   *uint64 `wire:"3,oldest_ms"`
	Missed     uint64  `wire:"4,missed"`
	NextRecord uint64  `wire:"5,next_record"`
}

type wireTracked struct {
	Message         *wireDelivered       `wire:"1,message"`
	Group           string               `wire:"2,group"`
	State           string               `wire:"3,state"`
	Outcome         string               `wire:"4,outcome"`
	Attempt         uint32               `wire:"5,attempt"`
	Consumer        string               `wire:"6,consumer"`
	DeliveredAtMS   *uint64              `wire:"7,delivered_at_ms"`
	EndedAtMS       *uint64              `wire:"8,ended_at_ms"`
	DueAtMS         *uint64              `wire:"9,due_at_ms"`
	Failures        []*wireFailedAttempt `wire:"10,failures"`
	Reason          string               `wire:"11,reason"`
	Error           string               `wire:"12,error"`
	Result          *[]byte              `wire:"13,result"`
	ResultVersion   uint32               `wire:"14,result_version"`
	Percent         *uint32              `wire:"15,percent"`
	ProgressText    string               `wire:"16,progress_text"`
	Record          *uint64              `wire:"17,record"`
	PayloadBytes    uint64               `wire:"18,payload_bytes"`
	PayloadLeftOut  bool                 `wire:"19,payload_left_out"`
	Matched         string               `wire:"20,matched"`
	DeadLetterQueue string               `wire:"21,dead_letter_queue"`
}

type wireFind struct {
	Queue string `wire:"1,queue"`
	Value string `wire:"2,value"`
	Max   uint32 `wire:"3,max"`
}

type wireFound struct {
	Messages []*wireTracked   `wire:"1,messages"`
	More     bool             `wire:"2,more"`
	Records  *wireRecordsInfo `wire:"3,records"`
	FindBy   string           `wire:"4,find_by"`
	Notes    []string         `wire:"5,notes"`
}

type wireMessageStatus struct {
	Queue       string `wire:"1,queue"`
	ID          []byte `wire:"2,id"`
	Group       string `wire:"3,group"`
	Waits       bool   `wire:"4,waits"`
	Contract    []byte `wire:"5,contract"`
	Descriptors []byte `wire:"6,descriptors"`
}

type wireMessageStatusResponse struct {
	State         string  `wire:"1,state"`
	Outcome       string  `wire:"2,outcome"`
	Group         string  `wire:"3,group"`
	Attempt       uint32  `wire:"4,attempt"`
	Percent       *uint32 `wire:"5,percent"`
	ProgressText  string  `wire:"6,progress_text"`
	Result        *[]byte `wire:"7,result"`
	ResultVersion uint32  `wire:"8,result_version"`
	Error         string  `wire:"9,error"`
	Reason        string  `wire:"10,reason"`
	Withheld      bool    `wire:"11,withheld"`
	PublishedAtMS uint64  `wire:"12,published_at_ms"`
	DueAtMS       *uint64 `wire:"13,due_at_ms"`
	EndedAtMS     *uint64 `wire:"14,ended_at_ms"`
	Note          string  `wire:"15,note"`
	Warning       string  `wire:"16,warning"`
}

type wireProgress struct {
	LeaseID []byte `wire:"1,lease_id"`
	Confirm bool   `wire:"2,confirm"`
	Percent uint32 `wire:"3,percent"`
	Text    string `wire:"4,text"`
}

type wireRecordList struct {
	Queue   string  `wire:"1,queue"`
	Group   string  `wire:"2,group"`
	Outcome string  `wire:"3,outcome"`
	Filter  string  `wire:"4,filter"`
	SinceMS *uint64 `wire:"5,since_ms"`
	UntilMS *uint64 `wire:"6,until_ms"`
	Before  *uint64 `wire:"7,before"`
	Max     uint32  `wire:"8,max"`
}

type wireRecords struct {
	Records  []*wireTracked   `wire:"1,records"`
	Next     *uint64          `wire:"2,next"`
	Searched *wireSearched    `wire:"3,searched"`
	Info     *wireRecordsInfo `wire:"4,info"`
}

type wireStatus struct {
	Queue string `wire:"1,queue"`
	Limit uint32 `wire:"2,limit"`
	Merge bool   `wire:"3,merge"`
}

type wireStatusResponse struct {
	Troubles           []*wireTrouble     `wire:"1,troubles"`
	Total              uint64             `wire:"2,total"`
	Queues             uint64             `wire:"3,queues"`
	TroubledQueues     uint64             `wire:"4,troubled_queues"`
	AtMS               uint64             `wire:"5,at_ms"`
	DiskFreeBytes      uint64             `wire:"6,disk_free_bytes"`
	Cluster            string             `wire:"7,cluster"`
	CertificateUntilMS *uint64            `wire:"8,certificate_until_ms"`
	LastBackupMS       *uint64            `wire:"9,last_backup_ms"`
	DataFormat         uint32             `wire:"10,data_format"`
	OldestRelease      string             `wire:"11,oldest_release"`
	MemoryLimitBytes   uint64             `wire:"12,memory_limit_bytes"`
	MemoryUsedBytes    uint64             `wire:"13,memory_used_bytes"`
	MemoryQueues       []*wireQueueMemory `wire:"14,memory_queues"`
	Notes              []*wireTrouble     `wire:"15,notes"`
}

type wireQueueMemory struct {
	Queue string `wire:"1,queue"`
	Bytes uint64 `wire:"2,bytes"`
}

type wireTrouble struct {
	Kind     string            `wire:"1,kind"`
	Severity string            `wire:"2,severity"`
	Queue    string            `wire:"3,queue"`
	Group    string            `wire:"4,group"`
	SinceMS  *uint64           `wire:"5,since_ms"`
	Phrases  []*wirePhrase     `wire:"6,phrases"`
	Remedies []*wireRemedy     `wire:"7,remedies"`
	Details  map[string]string `wire:"8,details"`
	Queues   []string          `wire:"9,queues"`
}

type wirePhrase struct {
	Text  string `wire:"1,text"`
	Style string `wire:"2,style"`
}

type wireRemedy struct {
	Action    string            `wire:"1,action"`
	Label     string            `wire:"2,label"`
	Command   string            `wire:"3,command"`
	Arguments map[string]string `wire:"4,arguments"`
}

type wireRefusals struct {
	Refusals []*wireRefusal `wire:"1,refusals"`
}

type wireRefusal struct {
	Client        string `wire:"1,client"`
	From          string `wire:"2,from"`
	Code          string `wire:"3,code"`
	Field         string `wire:"4,field"`
	Rule          string `wire:"5,rule"`
	Message       string `wire:"6,message"`
	Count         uint64 `wire:"7,count"`
	FirstMS       uint64 `wire:"8,first_ms"`
	LastMS        uint64 `wire:"9,last_ms"`
	Payload       []byte `wire:"10,payload"`
	PayloadBytes  uint64 `wire:"11,payload_bytes"`
	Outcome       string `wire:"12,outcome"`
	NeedsContract bool   `wire:"13,needs_contract"`
}

type wireHistory struct {
	Queue  string `wire:"1,queue"`
	SpanMS uint64 `wire:"2,span_ms"`
}

type wireHistoryResponse struct {
	StepMS uint64             `wire:"1,step_ms"`
	Steps  []*wireHistoryStep `wire:"2,steps"`
	Marks  []*wireHistoryMark `wire:"3,marks"`
}

type wireHistoryStep struct {
	AtMS         uint64  `wire:"1,at_ms"`
	Backlog      uint64  `wire:"2,backlog"`
	OldestWaitMS uint64  `wire:"3,oldest_wait_ms"`
	Published    uint64  `wire:"4,published"`
	Acked        uint64  `wire:"5,acked"`
	Failed       uint64  `wire:"6,failed"`
	HandlerMS    *uint64 `wire:"7,handler_ms"`
}

type wireHistoryMark struct {
	AtMS  uint64 `wire:"1,at_ms"`
	Kind  string `wire:"2,kind"`
	Queue string `wire:"3,queue"`
	Text  string `wire:"4,text"`
	More  uint32 `wire:"5,more"`
}

type wireAudit struct {
	SinceMS *uint64 `wire:"1,since_ms"`
	Queue   string  `wire:"2,queue"`
	Limit   uint32  `wire:"3,limit"`
	Before  *uint64 `wire:"4,before"`
}

type wireAuditRecords struct {
	Records []*wireAuditRecord `wire:"1,records"`
	Next    *uint64            `wire:"2,next"`
}

type wireAuditRecord struct {
	Number  *uint64           `wire:"1,number"`
	AtMS    uint64            `wire:"2,at_ms"`
	Who     string            `wire:"3,who"`
	From    string            `wire:"4,from"`
	By      string            `wire:"5,by"`
	Client  string            `wire:"6,client"`
	Action  string            `wire:"7,action"`
	Queue   string            `wire:"8,queue"`
	Subject string            `wire:"9,subject"`
	Values  []*wireAuditValue `wire:"10,values"`
	Outcome string            `wire:"11,outcome"`
	Reason  string            `wire:"12,reason"`
	Count   uint64            `wire:"13,count"`
	UntilMS uint64            `wire:"14,until_ms"`
}

type wireAuditValue struct {
	Name   string `wire:"1,name"`
	Before string `wire:"2,before"`
	After  string `wire:"3,after"`
}

type wireClusterStatus struct {
}

type wireClusterStatusResponse struct {
	ClusterID      string               `wire:"1,cluster_id"`
	NodeID         uint64               `wire:"2,node_id"`
	Role           string               `wire:"3,role"`
	Term           uint64               `wire:"4,term"`
	Leader         *uint64              `wire:"5,leader"`
	LastLogIndex   uint64               `wire:"6,last_log_index"`
	CommittedIndex uint64               `wire:"7,committed_index"`
	AppliedIndex   uint64               `wire:"8,applied_index"`
	SnapshotIndex  uint64               `wire:"9,snapshot_index"`
	PurgedIndex    uint64               `wire:"10,purged_index"`
	Healing        bool                 `wire:"11,healing"`
	Members        []*wireClusterMember `wire:"12,members"`
	State          string               `wire:"13,state"`
	LastLogTerm    uint64               `wire:"14,last_log_term"`
	DataFormat     uint32               `wire:"15,data_format"`
	OldestRelease  string               `wire:"16,oldest_release"`
}

type wireClusterMember struct {
	ID            uint64  `wire:"1,id"`
	RaftAddress   string  `wire:"2,raft_address"`
	ClientAddress string  `wire:"3,client_address"`
	HttpAddress   string  `wire:"4,http_address"`
	Voter         bool    `wire:"5,voter"`
	Role          string  `wire:"6,role"`
	MatchedIndex  *uint64 `wire:"7,matched_index"`
	Lag           *uint64 `wire:"8,lag"`
	LastContactMS *uint64 `wire:"9,last_contact_ms"`
	Name          string  `wire:"10,name"`
}

type wireClusterChange struct {
	Add      *wireClusterNode `wire:"1,add"`
	Remove   *uint64          `wire:"2,remove"`
	Transfer *uint64          `wire:"3,transfer"`
}

type wireClusterNode struct {
	ID          uint64 `wire:"1,id"`
	RaftAddress string `wire:"2,raft_address"`
}

type wireTokenCreate struct {
	Name       string            `wire:"1,name"`
	Rights     []*wireTokenRight `wire:"2,rights"`
	SecretHash []byte            `wire:"3,secret_hash"`
	ValidMS    uint64            `wire:"4,valid_ms"`
}

type wireTokenRight struct {
	Right  string `wire:"1,right"`
	Queues string `wire:"2,queues"`
}

type wireTokenRotate struct {
	Name         string `wire:"1,name"`
	SecretHash   []byte `wire:"2,secret_hash"`
	KeepFormerMS uint64 `wire:"3,keep_former_ms"`
}

type wireTokenRevoke struct {
	Name string `wire:"1,name"`
}

type wireTokenList struct {
}

type wireTokenListResponse struct {
	Tokens []*wireToken `wire:"1,tokens"`
	Open   bool         `wire:"2,open"`
}

type wireToken struct {
	Name        string            `wire:"1,name"`
	Rights      []*wireTokenRight `wire:"2,rights"`
	CreatedAtMS uint64            `wire:"3,created_at_ms"`
	ExpiresAtMS *uint64           `wire:"4,expires_at_ms"`
	CreatedBy   string            `wire:"5,created_by"`
	Declared    bool              `wire:"6,declared"`
}

type wireBackup struct {
	Offset uint64 `wire:"1,offset"`
	Stored bool   `wire:"2,stored"`
}

type wireBackupPart struct {
	Data []byte `wire:"1,data"`
	Last bool   `wire:"2,last"`
}
