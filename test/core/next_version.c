/*
 * next_version.c
 *	  The codec of the made-up next minor version, beside the one of this version.
 */
#define QUORUM_NEXT_MINOR

#define quorum_message_clear next_message_clear
#define quorum_message_encode next_message_encode
#define quorum_message_decode next_message_decode
#define quorum_message_other_major next_message_other_major
#define quorum_message_release next_message_release
#define quorum_report_update_from_gossip next_report_update_from_gossip
#define quorum_report_update_from_leader next_report_update_from_leader
#define quorum_hard_state_encode next_hard_state_encode
#define quorum_hard_state_decode next_hard_state_decode

#include "../../src/core/quorum_message.c"
