/*
 * test_hardware_id.c
 *	  Test which disk IDs, MAC addresses and machine IDs are trusted to be unique, using the formats
 *	  of common clouds and hypervisors (R10).
 */
#include "harness.h"

#include "net/hardware_id_unique.h"

static void
test_disks(void)
{
	static const char *const of_many[] = {
		"nvme.1ae0-6e766d655f636172642d7064-6e766d655f636172642d7064-00000002",
		"nvme.15ad-564d57617265204e564d455f30303030-564d77617265205669727475616c204e564d65204469736b-00000001",
		"nvme.1414-534e3a20303030303031-4d534654204e564d6520416363656c657261746f722076312e30-00000002",
		"t10.Google  PersistentDisk  persistent-disk-1",
		"t10.ATA     VMware Virtual SATA Hard Drive          00000000000000000001",
		"t10.ATA     QEMU HARDDISK                           QM00001",
		"t10.DO      Volume  data",
		"naa.60000000000000000e00000000010001",
		"naa.3000000100000001",
		"naa.0000000000000000",
		"eui.5254000000000001",
		"eui.ffffffffffffffff",
		"uuid.00000000-0000-0000-0000-000000000000",
		"0123456789ABCDEF", "data", "QM00001", "", NULL
	};
	static const char *const of_one[] = {
		"naa.5000c500a1b2c3d4",
		"naa.60014057d3f8b2a1c9e4a5fb1c2d3e4f",
		"eui.0025388b710b93a1",
		"eui.00000000000000000026b7684d5e3f25",
		"uuid.6e1d4b1c-0a4f-4c35-8f5e-2a1d9d6f3b17",
		"nvme.1d0f-766f6c3061626364656631323334353637383930-416d617a6f6e20456c617374696320426c6f636b2053746f7265-00000001",
		"6e1d4b1c-0a4f-4c35-8", NULL
	};

	for (int i = 0; of_many[i] != NULL; i++)
		test_claim(pgq_disk_id_classify(of_many[i]) == PGQ_DISK_ID_GENERIC, "a name that other disks have proves nothing");
	for (int i = 0; of_one[i] != NULL; i++)
		test_claim(pgq_disk_id_classify(of_one[i]) == PGQ_DISK_ID_UNIQUE, "a name that one disk has is believed");
	test_claim(pgq_disk_id_classify("naa.6000c29a1b2c3d4e5f60718293a4b5c6") == PGQ_DISK_ID_PER_IMAGE &&
			   pgq_disk_id_classify("naa.60022480a1b2c3d4e5f60718293a4b5c") == PGQ_DISK_ID_PER_IMAGE,
			   "a copy of an image is called as the image");
}

static void
test_machines(void)
{
	test_claim(pgq_mac_address_is_unique("00:0d:3a:12:34:56") && pgq_mac_address_is_unique("52:54:00:ab:cd:ef") &&
			   pgq_mac_address_is_unique("fa:16:3e:ab:cd:ef"), "a card with an address of its own");
	test_claim(!pgq_mac_address_is_unique("42:01:0a:80:00:02") && !pgq_mac_address_is_unique("52:54:00:12:34:56") &&
			   !pgq_mac_address_is_unique("00:00:00:00:00:00") && !pgq_mac_address_is_unique(""),
			   "an address that is made of another one, or a default, proves nothing");
	test_claim(pgq_machine_id_is_unique("3d1219c7c4c5404aaa1f6d2a48adfda4\n"), "a machine-id");
	test_claim(!pgq_machine_id_is_unique("uninitialized\n") && !pgq_machine_id_is_unique("") &&
			   !pgq_machine_id_is_unique("00000000000000000000000000000000\n"),
			   "an image whose system has not started yet has no machine-id");
}

int
main(void)
{
	test_disks();
	test_machines();
	return test_done();
}
