# The tests behind the documents' claims: by page, then by the first words of a table row or by words of a sentence.
# VENDOR.md stands for all files of that name in tests/.
VENDOR.md:
  is stricter than moto:
  - test_emulator_is_stricter_than_moto
  not the official container images:
  - test_cluster_survives_loss_of_active_pod
  manages clusters on the emulator:
  - test_omnictl_creates_inspects_and_deletes_cluster
  - test_omnictl_diff_is_empty_after_meshlab_sync
  State.List of MachineConfigs.config.talos.dev:
  - test_staged_config_is_readable_before_and_after_reboot
  Read:
  - test_config_is_readable_as_resource_but_not_as_file
  Version, State.Get of Versions.runtime.talos.dev:
  - test_talos_1_12_maintenance_api_is_restricted
  ApplyConfiguration:
  - test_config_changes_are_applied_staged_or_rejected
  - test_try_mode_expires_on_timeout_or_reboot
  - test_rejects_configs_that_talos_rejects
  Version checks:
  - test_rejects_configs_that_talos_1_12_rejects
  - test_incompatible_kubernetes_is_refused_at_planning
  Documents of 1.14:
  - test_settings_are_the_same_in_both_layouts
  - test_documents_that_talos_rejects
  - test_omni_patches_follow_the_initial_version
  etcd metrics in 1.14:
  - test_a_cluster_created_with_talos_1_14_is_imported_and_measured
  Config patches:
  - test_result_equals_that_of_talosctl
  - test_talosctl_rejects_the_same_patches
  Try mode:
  - test_network_change_that_cuts_off_a_machine_is_reverted
  Install disk selector:
  - test_talos_is_installed_on_the_selected_disk
  Installer of 1.14:
  - test_the_installer_comes_from_image_factory_since_1_14
  ApplyConfiguration with acceptedCAs:
  - test_talos_ca_rotation_revokes_old_credentials
  - test_kubernetes_ca_rotation_reaches_all_nodes
  Disks and discovered volumes:
  - test_occupied_install_disk_needs_approval
  - test_pulled_disk_is_replaced_empty_when_healed
  Installation:
  - test_a_machine_is_not_configured_until_talos_is_installed
  - test_the_guard_holds_in_both_modes
  - test_uninspected_disk_is_never_wiped
  - test_emulator_matches_talos_1_13_9
  VolumeStatuses:
  - test_vault_volumes_fit_beside_ephemeral
  - test_the_data_disk_is_selected_by_its_medium
  - test_the_wait_for_a_volume_quotes_talos
  Bootstrap:
  - test_bootstrap_works_once_and_only_on_control_plane
  EtcdMemberList:
  - test_member_list_is_remote_unless_query_local
  - test_member_list_is_not_served_by_learner
  EtcdAlarmDisarm, EtcdDefragment:
  - test_a_full_etcd_writes_again
  cluster.etcd.extraArgs:
  - test_a_full_etcd_writes_again
  EtcdStatus, EtcdAlarmList:
  - test_control_planes_join_as_learners_and_are_promoted
  EtcdRemoveMemberByID, EtcdLeaveCluster:
  - test_control_planes_join_as_learners_and_are_promoted
  - test_dead_member_is_removed_from_etcd
  EtcdSnapshot, EtcdRecover:
  - test_recovery_from_last_member_preserves_keys
  Kubeconfig:
  - test_kubeconfig_grants_admin_at_cluster_endpoint
  ServiceList:
  - test_bootstrap_works_once_and_only_on_control_plane
  - test_etcd_crash_loop_is_ranked_first
  Hostname, Memory:
  - test_only_control_planes_forward_calls
  - test_bare_metal_installs_from_maintenance_mode
  - test_talos_health_check_detects_cordoned_node
  Pull, Upgrade:
  - test_only_published_images_can_be_pulled
  - test_missing_image_blocks_boot
  - test_unpublished_version_fails_before_reboot
  - test_talos_is_installed_before_reboot
  - test_talos_1_12_installs_during_reboot
  - test_upgrade_boots_new_version
  StaticPodStatuses:
  - test_kubernetes_upgrade
  Reboot:
  - test_reboot_changes_boot_id_and_reports_actor
  Reset:
  - test_control_planes_join_as_learners_and_are_promoted
  Shutdown:
  - test_shutdown_and_reset_emit_stop_event
  - test_talos_lifts_only_its_own_cordon
  Events, Logs:
  - test_reboot_changes_boot_id_and_reports_actor
  - test_collected_logs_show_election_after_leader_loss
  - test_container_log_is_found_by_id
  Mounts:
  - test_a_larger_ephemeral_limit_does_not_displace_user_volumes
  - test_control_plane_disk_nearly_full
  Time:
  - test_clock_skew_on_two_nodes
  - test_collected_logs_show_election_after_leader_loss
  Client certificates:
  - test_rejected_credentials_are_reported
  Maintenance certificate:
  - test_last_console_fingerprint_is_used
  - test_fingerprint_matches_openssl
  Node metadata:
  - test_only_owned_keys_are_changed_or_removed
  - test_node_follows_config_except_worker_taints
  Readiness:
  - test_run_waits_for_manual_cni_install
  Forwarding:
  - test_only_control_planes_forward_calls
  - test_maintenance_mode_ignores_node_routing
  talosctl 1.12.6 and 1.13.9:
  - test_talosctl_inspects_cluster_and_manages_worker
  - test_talosctl_configures_and_resets_machine
  - test_talosctl_recovers_etcd_from_snapshot
  - test_talosctl_accepts_generated_configs
  ExtensionStatuses:
  - test_upgrade_keeps_image_extensions
  Schematic IDs:
  - test_schematic_ids_equal_those_of_image_factory
  describe_vpcs, describe_subnets:
  - test_pages_cover_all_results
  - test_new_resource_is_visible_only_after_lag
  - test_stale_reads_expire
  describe_addresses, describe_availability_zones:
  - test_zone_id_mismatch_fails_before_creation
  get_console_output:
  - test_console_output_requires_latest
  run_instances:
  - test_token_stays_bound_after_termination
  - test_template_groups_conflict_with_interfaces
  - test_description_matches_launch_parameters
  Limits:
  - test_rule_port_and_description_are_validated
  - test_every_exported_iam_policy_fits_a_managed_policy
  create_route_table, create_launch_template:
  - test_route_tables_and_templates_honour_tokens
  create_vpc, create_subnet:
  - test_sdk_retry_duplicates_vpc_after_lost_reply
  attach_internet_gateway, associate_route_table:
  - test_route_needs_gateway_in_same_vpc
  modify_volume:
  - test_volume_cannot_shrink_or_change_twice
  - test_instance_type_and_volume_changes_are_applied
  start_instances, stop_instances:
  - test_lifecycle_visits_all_states_and_callbacks
  - test_protection_set_at_launch_is_honoured
  - test_cli_launches_waits_and_terminates
  delete_vpc, delete_subnet:
  - test_vpc_with_dependencies_cannot_be_deleted
  - test_instance_blocks_subnet_and_group_deletion
  create_key, create_alias:
  - test_resources_are_created_once_despite_read_lag
  - test_kms_seal_gets_key_and_scoped_role
  - test_key_lookup_skips_unreadable_aws_managed_key
  - test_disabled_or_deleted_key_is_restored
  Launch with an unusable disk key:
  - test_launch_with_unusable_key_fails_asynchronously
  associate_address:
  - test_replacement_instance_keeps_elastic_ip
  - test_address_quota_fails_before_creation
  create_hosted_zone, list_hosted_zones:
  - test_dns_endpoint_needs_discovery
  - test_caller_reference_and_zone_name_must_be_unique
  - test_deletion_needs_current_record_and_empty_zone
  simulate_principal_policy:
  - test_an_organization_denial_without_a_dry_run_is_decided
  - test_missing_permissions_found_without_batching
  - test_a_policy_that_may_suffice_does_not_fail
  create_role, put_role_policy:
  - test_instance_profile_propagates_with_delay
  associate_iam_instance_profile, disassociate_iam_instance_profile:
  - test_unseal_access_is_granted_and_revoked
  get_parameter, put_parameter:
  - test_first_concurrent_write_wins
  - test_losing_ssm_write_has_no_effect
  get_service_quota, get_resources:
  - test_zone_ids_and_vcpu_quota_are_reported
  - test_tagging_api_lists_deleted_resources
  lookup_events:
  - test_global_service_events_are_collected_once
  - test_cloudtrail_shows_who_terminated_an_instance
  describe_scaling_activities:
  - test_scaling_activities_stop_paging_at_start_time
  create_auto_scaling_group, update_auto_scaling_group:
  - test_pending_voter_survives_faults_and_removal
  - test_apply_fills_exported_groups_and_terraform_sees_no_drift
  - test_group_lifecycle_keeps_instances
  - test_destroy_reports_instance_from_resumed_group
  Tagging in create_key:
  - test_the_plans_own_policy_and_exact_quotas_pass
  Talos AMI:
  - test_all_account_problems_are_reported_together
  Its authorization agrees:
  - test_independent_iam_evaluator_agrees
  - test_a_denial_fails_only_the_skippable_check
  - test_scp_for_other_region_does_not_block
  - test_scp_denial_is_reported_and_recoverable
  - test_custom_key_policy_is_rejected
  - test_plan_policy_is_sufficient_and_minimal
  AWS CLI:
  - test_cli_launches_waits_and_terminates
  - test_cli_follows_pagination
  creates the same resources from the export:
  - test_terraform_matches_run_and_destroys_cleanly
  HCL expressions:
  - test_recorded_results_match_opentofu
  - test_random_expressions_match_opentofu
  Kubernetes 1.34.3 control plane:
  - test_reference_cluster_comes_up_with_real_managers
  - test_two_replicas_are_never_down
  - test_partitioned_controller_manager_fails_over
  Server-side apply:
  - test_a_hand_edit_is_named_and_undone
  - test_a_controllers_entries_stay_and_are_named
  Fields dropped from an apply:
  - test_an_edited_object_equals_a_new_one
  - test_another_managers_field_keeps_its_struct
  - test_another_managers_field_does_not_keep_its_list_entry
  Atomic values:
  - test_dropped_keys_are_named_and_removed
  - test_a_live_object_has_a_diff_exactly_if_its_manifest_changed
  Dry run:
  - test_a_dry_run_admits_and_validates_a_new_pod
  - test_a_dry_run_cannot_create_a_pod_twice_or_change_it
  - test_a_dry_run_validates_an_update_and_stores_nothing
  Mutating webhooks:
  - test_what_a_webhook_changed_is_accepted
  - test_a_webhook_hides_no_edit_and_adds_none
  Watch:
  - test_raw_watch_gets_410_for_expired_revision
  - test_an_open_watch_can_expire
  Eviction:
  - test_stateful_set_spreads_and_drain_respects_budget
  StatefulSet update:
  - test_meshlab_unblocks_rollout_of_unready_chain_node
  Deleted Node:
  - test_deleted_node_reregisters_only_on_kubelet_restart
  Unresponsive node:
  - test_real_managers_match_simulated_node_failure_timing
  etcd's /metrics:
  - test_hiding_metrics_does_not_affect_health
  - test_collected_logs_show_election_after_leader_loss
  /readyz at etcd's quota:
  - test_storage_health_ignores_quota_but_needs_quorum
  No quorum:
  - test_storage_without_quorum_is_a_500_and_not_ready
  - test_health_endpoints_require_authentication
  RBAC:
  - test_apply_permissions_are_sufficient_and_minimal
  - test_port_forward_requires_get_and_create
  Mounted ConfigMaps and Secrets:
  - test_annotating_pod_refreshes_mounted_secret
  NetworkPolicy:
  - test_bring_up_with_network_policies
  - test_selected_pod_accepts_only_matching_traffic
  - test_network_policies_depend_on_cni_support
  Service proxy:
  - test_history_through_real_service_proxy
  Snapshot:
  - test_live_saved_and_dumped_snapshots_agree
  Several kubeconfig files:
  - test_files_merge_like_kubectl
  Pod proxy:
  - test_pod_proxy_forwards_request
  meshlab incident serve:
  - test_k9s_shows_pods_logs_nodes_and_events
  - test_stern_prints_logs_of_every_pod
  checks a container's options:
  - test_exposed_ports_follow_listen_options
  - test_non_root_volume_access_needs_fs_group
  - test_data_directory_outside_volume_is_rejected
  Agave 4.2:
  - test_agave_needs_seccomp_to_allow_io_uring
  Agave 4.4:
  - test_manifest_commands_are_valid
  geth 1.17.12:
  - test_the_service_always_has_a_current_block
  - test_geth_accepts_the_generated_flags_and_probes
  seal "awskms":
  - test_openbao_2_7_has_no_built_in_kms_seal
  - test_plugin_is_downloaded_again_only_if_its_cache_is_damaged
  - test_real_plugin_unseals_without_its_registry
  - test_seal_migration_survives_runner_kills
  Distribution 2.8.2:
  - test_the_client_reads_a_real_registry
  Pod Security:
  - test_the_real_control_plane_admits_and_schedules_the_probes
  - test_busybox_serves_and_downloads_as_a_probe_pod
  sys/health:
  - test_one_active_and_two_standbys
  sys/init:
  - test_second_init_fails_and_stores_nothing
  Joining:
  - test_three_servers_become_three_voters
  - test_wiped_pod_rejoins_and_catches_up
  - test_only_matching_key_sets_are_submitted
  SIGHUP:
  - test_renewed_at_two_thirds_without_downtime
  sys/rotate/root, sys/rotate/recovery:
  - test_interrupted_rekey_keeps_keys_and_resumes
  sys/unseal with migrate:
  - test_seal_round_trip_survives_crashes
  sys/internal/ui/mounts:
  - test_missing_permission_is_not_an_invalid_token
  - test_unusable_token_names_its_file
  Tokens after a restore:
  - test_restore_with_an_administrators_token
  - test_pods_that_joined_the_temporary_vault_become_voters
  operator raft snapshot:
  - test_export_is_private_and_works_with_vaults_own_tools
  sys/audit:
  - test_audit_rotation_loses_no_entry
  - test_empty_data_is_not_replaced_by_envelope
  hashicorp/vault:2.0.1:
  - test_image_that_requires_mlock_is_refused
  sys/storage/raft/snapshot, snapshot-force:
  - test_restore_reverts_to_earlier_keys
  - test_restore_to_empty_disks_survives_crash
  service_registration "kubernetes":
  - test_leader_label_exists_in_server_binary
  auth/kubernetes/config:
  - test_kubernetes_ca_change_is_applied
  Authentication:
  - test_a_signed_call_is_verified
  - test_bad_credentials_and_resources_are_rejected
  State.List, State.Get:
  - test_bad_credentials_and_resources_are_rejected
  Talos upgrade:
  - test_environment_override_publishes_image
  - test_upgrade_is_serial_and_waits_for_blocked_drain
  - test_repeated_rollback_stops_the_run
  - test_talos_upgrade_seals_one_vault_pod_at_a_time
  Kubernetes upgrade:
  - test_kubernetes_upgrade_and_worker_removal
  - test_kubernetes_upgrade
  Deleting MachineSetNodes:
  - test_kubernetes_upgrade_and_worker_removal
  'MachineStatuses: connected':
  - test_machine_stays_connected_until_peer_timeout
  - test_terminated_instance_is_stale_though_connected
  State.Teardown, State.Destroy:
  - test_template_creates_cluster_from_joined_machines
  RotateTalosCAs, RotateKubernetesCAs:
  - test_ca_rotation_is_requested_once_and_completes
  - test_omnictl_rotates_talos_ca
  ExtensionsConfigurations, backups:
  - test_machine_without_extensions_is_reinstalled
  - test_only_a_new_cluster_needs_a_working_backup_store
  - test_extension_change_is_refused_and_omission_ignored
  MachineLabels, MachineClasses:
  - test_machine_patch_applies_in_maintenance_mode
  - test_worker_joins_by_class_and_keeps_foreign_labels
  - test_clients_agree_on_optional_template_features
  ClusterStatuses:
  - test_ready_status_without_machines_is_not_running
  Booted version:
  - test_a_boot_image_that_omni_rejects_stops_the_inspection
  TalosExtensions, TalosVersions:
  - test_doctor_rejects_unavailable_extension_and_talos
  Changing ConfigPatches:
  - test_the_guard_holds_in_both_modes
  - test_a_compressed_patch_stops_the_installation
  Missing install disk:
  - test_unavailable_version_and_missing_disk_fail_early
  CreateJoinToken, GetMachineJoinConfig:
  - test_revoked_token_admits_only_known_machines
  NodeUniqueTokenStatuses:
  - test_the_join_token_is_revoked_only_after_installation
  - test_machines_rejoin_after_token_revocation
  Disk encryption:
  - test_only_new_user_volumes_are_encrypted
  MachineInstallDiskConfigs:
  - test_talos_is_installed_on_the_disk_in_the_spec
  'MachineStatuses: schematic':
  - test_boot_time_kernel_arguments_block_installation
  - test_boot_time_kernel_arguments_suffice_from_omni_1_13
  Roles, CurrentUsers:
  - test_every_call_needs_the_role_that_omni_requires
  - test_an_operator_is_refused_by_the_account_check
  - test_an_operator_creates_the_join_token_from_omni_1_14
  Talosconfig, Kubeconfig:
  - test_talos_proxy_allows_reads_and_denies_reset
  Talos proxy:
  - test_talos_proxy_allows_reads_and_denies_reset
  - test_machine_is_reachable_by_secondary_address
  Kubernetes proxy:
  - test_bring_up_survives_runner_kills_and_omni_outage
  - test_returns_502_when_all_servers_hang
  CreateServiceAccount, RenewServiceAccount:
  - test_omnictl_creates_and_destroys_service_account
  ReadAuditLog:
  - test_audit_and_machine_logs_are_retained
  MachineLogs:
  - test_audit_and_machine_logs_are_retained
  - test_omni_provides_machine_logs_and_resources
  Locks:
  - test_update_respects_locks_and_foreign_settings
  Prometheus' /api/v1/query_range:
  - test_range_query_parameters_are_formatted
  - test_real_prometheus_identifies_killed_member
  fakes that check option names:
  - test_manifest_commands_are_valid
  - test_real_bring_up_ends_with_chains_syncing
  retry-on with option redispatch 1:
  - test_a_failed_post_is_retried_on_the_other_replica
  timeout server:
  - test_a_timeout_is_not_retried
  A server's maxconn:
  - test_requests_beyond_the_limit_are_rejected_without_reaching_a_replica
  check inter:
  - test_health_checks_remove_a_closed_node_port_and_a_hung_replica
  http-after-response set-status:
  - test_a_replica_that_is_too_busy_for_the_check_stays_while_it_answers_callers
threat-model.md:
  Secrets leak into logs or temporary files:
  - test_killed_runner_leaves_no_plaintext_secret
  - test_no_secret_reaches_plan_journal_log_or_exception
  - test_a_secret_cannot_be_journalled
  - test_every_view_shows_diff_without_secrets
  The state directory is copied:
  - test_state_directory_does_not_contain_key
  The secret store is lost or overwritten:
  - test_missing_store_is_reported_and_restored
  - test_two_writers_lose_nothing
  Exported credentials are exposed:
  - test_export_needs_approval_and_writes_private_files
  - test_kubeconfig_does_not_overwrite_directory
  A kubeconfig or talosconfig leaks:
  - test_talos_ca_rotation_revokes_old_credentials
  - test_kubernetes_ca_rotation_reaches_all_nodes
  A join token is read from user data:
  - test_join_token_is_revoked_and_no_ca_key_is_stored
  - test_revoked_token_admits_only_known_machines
  The journal is edited:
  - test_all_random_tampering_is_detected
  - test_truncated_chain_does_not_match_seal
  - test_tampered_journal_cannot_be_resealed
  A killed run repeats or orphans changes:
  - test_killed_run_resumes_and_acts_exactly_once
  - test_destroy_removes_interrupted_creation
  Two runners act at once:
  - test_replaced_hung_runner_creates_no_duplicate
  - test_fenced_runner_deletes_duplicate_vpc
  - test_run_fails_while_lease_is_taken
  - test_a_run_stops_until_the_lease_answers
  - test_expired_holder_is_replaced_and_fenced
  - test_wall_clock_change_does_not_expire_lease
  Someone else's resource has the same name:
  - test_second_state_must_adopt_before_changing
  - test_foreign_cluster_is_destroyed_only_once_adopted
  - test_destroy_spares_services_of_another_cluster
  - test_update_respects_locks_and_foreign_settings
  A real cluster is mistaken for the emulator:
  - test_emulated_target_rejects_remote_hosts
  - test_emulated_target_dials_only_loopback
  The wrong machine answers:
  - test_fingerprint_mismatch_sends_no_data
  - test_config_requires_matching_fingerprint
  - test_rejected_credentials_are_reported
  - test_another_machine_gets_no_keys_until_it_is_approved
  A login is stored in a plan or in Git:
  - test_a_plan_with_a_login_is_refused
  - test_an_export_with_a_login_writes_nothing
  A proxy reads Vault tokens:
  - test_token_is_not_sent_to_unverified_pod
  - test_untrusted_server_gets_no_token
  - test_vault_token_bypasses_api_proxy
  AWS credentials affect other resources:
  - test_policy_denies_foreign_resources
  A compromised pod reaches Raft ports:
  - test_a_bring_up_without_enforcement_needs_an_accepted_risk
  - test_network_policies_depend_on_cni_support
  Hostile input files:
  - test_deeply_nested_json_reports_line
  - test_markup_and_escapes_in_spec_are_not_interpreted
  - test_citations_are_escaped_in_markdown
  Another user or a web page reaches the emulator:
  - test_every_port_rejects_other_users
  - test_credential_files_are_private
  - test_unix_sockets_reject_other_users
  - test_cross_origin_request_is_forbidden
  - test_foreign_host_header_is_rejected
  An emulated pod runs its own code:
  - test_pod_cannot_inject_python_code
  - test_emulator_runs_only_the_unmodified_script
  - test_unsafe_settings_are_rejected
guide.md:
  sample of AWS steps:
  - test_killed_runner_leaves_no_orphan_or_duplicate
  every kill point of a bring-up and destroy:
  - test_runner_kills_leave_no_duplicates_or_leftovers
  1,000 random crash:
  - test_runs_converge_despite_random_failures
  the day-two operations:
  - test_permanent_loss_of_two_control_plane_nodes
  a seal migration:
  - test_seal_migration_survives_runner_kills
  against brute force:
  - test_guard_matches_oracle_on_maintenance_sequences
  Power loss is tested on ext4:
  - test_power_loss_repeats_no_step_and_loses_no_key
  Concurrent commands, a full disk:
  - test_concurrent_commands_share_one_run
  - test_a_full_disk_is_an_error_before_the_effect
  - test_truncated_wal_loses_only_trailing_rows
  - test_stale_read_in_next_run_creates_no_duplicate
